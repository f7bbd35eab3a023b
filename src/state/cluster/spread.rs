//! Spreads items evenly over nodes, and changes as little as possible. The items are the copies of the shards, or the
//! leaders of their groups (decision D26).
//!
//! The result is the best one by these goals, in this order: the fixed nodes, different zones, even numbers on the
//! nodes, and the lowest sum of costs. This is a flow of minimal cost. A greedy choice and direct steps come close to
//! it. The algorithm of Bellman and Ford then finds the chains of steps that are left.

use std::cmp::Reverse;

use super::placement::weight;
use crate::base::ids::NodeId;

/// Cost of a node that cannot take an item.
pub(super) const BARRED: u8 = u8::MAX;
/// Cost of a copy that is being fetched. A complete one has none.
pub(super) const COST_BEGUN: u8 = 1;
/// Worth of one item less on a node. No sum of costs along a chain is as high.
const LOAD: i64 = 1 << 24;

/// Item that needs nodes. Nodes are named by their positions in the list of all nodes.
pub(super) struct Item {
    /// Number by which the hash breaks ties.
    pub(super) number: u64,
    /// Cost of having the item on each node.
    pub(super) costs: Vec<u8>,
    /// Nodes that get the item in any case.
    pub(super) fixed: Vec<usize>,
}

/// Returns at most `count` nodes for each item. Each node comes with its zone; an empty one is a zone of its own.
pub(super) fn spread(nodes: &[(NodeId, &str)], items: Vec<Item>, count: usize) -> Vec<Vec<NodeId>> {
    let zone_of = |(at, (_, zone)): (usize, &(NodeId, &str))| {
        nodes.iter().position(|(_, other)| !zone.is_empty() && other == zone).unwrap_or(at)
    };
    let row = |item| Row { item, chosen: Vec::new(), in_zone: vec![0; nodes.len()] };
    let mut table = Table {
        nodes: nodes.iter().map(|(node, _)| *node).collect(),
        zones: nodes.iter().enumerate().map(zone_of).collect(),
        rows: items.into_iter().map(row).collect(),
        held: vec![Vec::new(); nodes.len()],
    };
    table.fill(count);
    if !table.is_perfect() {
        table.level(0);
        table.level(BARRED.into());
        while let Some(chain) = table.chain() {
            chain.into_iter().for_each(|step| table.take(step));
        }
    }
    table.rows.iter().map(|row| row.chosen.iter().map(|node| table.nodes[*node]).collect()).collect()
}

struct Table {
    nodes: Vec<NodeId>,
    /// Zone of each node, as the position of its first node.
    zones: Vec<usize>,
    rows: Vec<Row>,
    /// Rows that each node is chosen for.
    held: Vec<Vec<usize>>,
}

struct Row {
    item: Item,
    chosen: Vec<usize>,
    /// Number of chosen nodes in each zone.
    in_zone: Vec<u16>,
}

/// Replacement of one node of a row by another one.
#[derive(Clone, Copy)]
struct Step {
    row: usize,
    from: usize,
    to: usize,
}

impl Table {
    /// Chooses the cheapest nodes for each row. Rows without a choice come first, so that the others see their load.
    fn fill(&mut self, count: usize) {
        let is_settled = |row: &Row| row.item.costs.iter().filter(|cost| **cost == 0).count() == count;
        let (settled, open): (Vec<usize>, Vec<usize>) =
            (0..self.rows.len()).partition(|row| is_settled(&self.rows[*row]));
        for row in settled.into_iter().chain(open) {
            self.rows[row].item.fixed.clone().into_iter().for_each(|node| self.add(row, node));
            while self.rows[row].chosen.len() < count {
                let Row { item, chosen, in_zone } = &self.rows[row];
                let free =
                    (0..self.nodes.len()).filter(|at| item.costs[*at] != BARRED && !chosen.contains(at));
                let order = |at: &usize| {
                    let hash = Reverse(weight(item.number, self.nodes[*at]));
                    (in_zone[self.zones[*at]], item.costs[*at], self.held[*at].len(), hash)
                };
                let Some(best) = free.min_by_key(order) else { break };
                self.add(row, best);
            }
        }
    }

    /// Takes direct steps of at most this cost, each from the fullest node that has one.
    fn level(&mut self, cost_max: i64) {
        let mut open: Vec<usize> = (0..self.nodes.len()).collect();
        while let Some(at) = (0..open.len()).max_by_key(|at| self.held[open[*at]].len()) {
            match self.direct(open[at], cost_max) {
                Some(step) => self.take(step),
                None => drop(open.swap_remove(at)),
            }
        }
    }

    fn add(&mut self, row: usize, node: usize) {
        self.rows[row].chosen.push(node);
        self.rows[row].in_zone[self.zones[node]] += 1;
        self.held[node].push(row);
    }

    fn take(&mut self, Step { row, from, to }: Step) {
        self.rows[row].chosen.retain(|node| *node != from);
        self.rows[row].in_zone[self.zones[from]] -= 1;
        self.held[from].retain(|other| *other != row);
        self.add(row, to);
    }

    /// Returns whether the numbers are even, and nothing has a cost.
    fn is_perfect(&self) -> bool {
        let loads = self.held.iter().map(Vec::len);
        let is_free = |row: &Row| row.chosen.iter().all(|node| row.item.costs[*node] == 0);
        loads.clone().max() <= loads.min().map(|least| least + 1) && self.rows.iter().all(is_free)
    }

    /// Returns the cost of a step, if the step is allowed and leaves the zones as even as they are.
    fn cost(&self, Step { row, from, to }: Step) -> Option<i64> {
        let Row { item, chosen, in_zone } = &self.rows[row];
        let old = self.zones[from];
        let new = self.zones[to];
        let is_allowed = item.costs[to] != BARRED
            && (old == new || in_zone[new] < in_zone[old])
            && !chosen.contains(&to)
            && !item.fixed.contains(&from);
        is_allowed.then(|| i64::from(item.costs[to]) - i64::from(item.costs[from]))
    }

    /// Returns a step from a node to the emptiest one that has at least two items fewer.
    fn direct(&self, from: usize, cost_max: i64) -> Option<Step> {
        let rows = &self.held[from];
        let loads = self.held.iter().map(Vec::len).zip(0..);
        let mut emptier: Vec<(usize, usize)> = loads.filter(|(load, _)| load + 1 < rows.len()).collect();
        emptier.sort_unstable();
        emptier.into_iter().find_map(|(_, to)| {
            // Without the hash, all new nodes would share the same rows.
            let first = weight(rows.len() as u64, self.nodes[to]) % rows.len() as u64;
            let (before, after) = rows.split_at(first as usize);
            let mut steps = after.iter().chain(before).map(|row| Step { row: *row, from, to });
            steps.find(|step| self.cost(*step).is_some_and(|cost| cost <= cost_max))
        })
    }

    /// Returns steps that together make the numbers more even, or lower the costs. There are none in the best result.
    ///
    /// All steps of one row that change the zone begin at the same node, the cheapest one. A chain passes that node
    /// once, so its steps cannot spoil the zones together.
    fn chain(&self) -> Option<Vec<Step>> {
        let count = self.nodes.len();
        let worth = |node: usize| LOAD * self.held[node].len() as i64;
        let mut sums: Vec<i64> = (0..count).map(|node| -worth(node)).collect();
        let mut last: Vec<Option<Step>> = vec![None; count];
        let mut changed = vec![0_usize; count];
        let mut pass = 0;
        while changed.contains(&pass) {
            pass += 1;
            for (row, Row { chosen, .. }) in self.rows.iter().enumerate() {
                for from in chosen.iter().copied() {
                    if changed[from] + 1 < pass {
                        continue;
                    }
                    for to in 0..count {
                        let step = Step { row, from, to };
                        let sum = self.cost(step).map(|cost| sums[from] + cost);
                        if let Some(sum) = sum.filter(|sum| *sum < sums[to]) {
                            (sums[to], last[to], changed[to]) = (sum, Some(step), pass);
                        }
                    }
                }
            }
            if let Some(node) = on_cycle(&last) {
                return Some(steps_to(&last, node));
            }
        }
        let gain = |node: &usize| sums[*node] + worth(*node) + LOAD;
        (0..count).min_by_key(gain).filter(|node| gain(node) < 0).map(|node| steps_to(&last, node))
    }
}

/// Returns a node that the last steps lead back to.
fn on_cycle(last: &[Option<Step>]) -> Option<usize> {
    let mut reached_from = vec![None; last.len()];
    (0..last.len()).find_map(|start| {
        let mut node = start;
        while reached_from[node].is_none() {
            reached_from[node] = Some(start);
            node = last[node]?.from;
        }
        (reached_from[node] == Some(start)).then_some(node)
    })
}

/// Returns the steps that lead to a node, from the start of their chain or from the node itself.
fn steps_to(last: &[Option<Step>], end: usize) -> Vec<Step> {
    std::iter::successors(last[end], |step| last[step.from].filter(|_| step.from != end)).collect()
}

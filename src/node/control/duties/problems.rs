//! Problems of a member, as it tells them to another one.

use std::collections::BTreeMap;

use rkyv::{Archive, Deserialize, Serialize};

use crate::base::ids::{Nanos, NodeId};
use crate::base::problems::{Action, Problem, ProblemKind, Severity, Tools, advice};
use crate::base::wire::{DecodeError, decode_value, encode_value};
use crate::node::control::question::Question;
use crate::node::state::duty_keeper::DutyKeeper;
use crate::uring::{Core, Priority};

/// Time-out of a member's answer.
const ANSWER_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Size of the texts from which an answer only counts further problems.
const TEXT_BYTES_MAX: usize = 128 * 1024;

/// Problem on the wire. The kind travels by its name, so a later version may add kinds.
#[derive(Archive, Serialize, Deserialize)]
struct Told {
    kind: String,
    shard: Option<u32>,
    node: Option<u64>,
    path: Option<String>,
    message: String,
    remedy: String,
    seconds: u64,
    count: u64,
}

/// Answer with the name of each problem's severity.
#[derive(Archive, Serialize, Deserialize)]
struct Answer {
    severities: Vec<String>,
    problems: Vec<Told>,
}

/// Asks these members for their problems.
pub(super) async fn problems_of(
    keeper: &DutyKeeper,
    nodes: impl Iterator<Item = NodeId>,
) -> BTreeMap<NodeId, Vec<Problem>> {
    let own = keeper.group.node();
    let mut members = keeper.group.agreed_members();
    let others = nodes.filter(|node| *node != own);
    let ask = |(node, member)| {
        let group = keeper.group.clone();
        Core::current().spawn(Priority::Urgent, async move {
            let answer = group.ask((node, &member), Question::Problems.encode(), ANSWER_TIMEOUT).await;
            Some((node, decode(&answer.ok()?).ok()?))
        })
    };
    let asked: Vec<_> = others.filter_map(|node| members.remove_entry(&node)).map(ask).collect();
    let mut told = BTreeMap::from([(own, keeper.parts.problems.list())]);
    for one in asked {
        told.extend(one.await.flatten());
    }
    told
}

/// Returns the answer to `Question::Problems`.
pub(crate) fn encode(problems: Vec<Problem>, tools: Tools) -> Vec<u8> {
    let mut told = Vec::new();
    let mut bytes = 0;
    let mut rest: Vec<Problem> = Vec::new();
    for problem in problems {
        bytes += problem.message.len() + problem.remedy.len() + problem.path.as_ref().map_or(0, String::len);
        bytes += size_of::<Told>();
        match rest.iter_mut().find(|rest| rest.kind == problem.kind) {
            _ if bytes <= TEXT_BYTES_MAX => told.push(problem),
            Some(rest) => {
                (rest.count, rest.severity) =
                    (rest.count + problem.count, rest.severity.max(problem.severity));
            }
            None => {
                let remedy = advice!("{} on that node names them", Action::ShowProblems).text(tools);
                let first = Problem::new(problem.kind, "", remedy).with_severity(problem.severity);
                rest.push(Problem { count: problem.count, ..first });
            }
        }
    }
    let counted =
        |rest: Problem| Problem { message: format!("{} more of the kind {}", rest.count, rest.kind), ..rest };
    let told = told.into_iter().chain(rest.into_iter().map(counted)).map(|problem| {
        let Problem { kind, severity, shard, node, path, message, remedy, seconds, count, advice: _ } =
            problem;
        let told = Told { kind: kind.name().to_owned(), shard, node, path, message, remedy, seconds, count };
        (severity.name().to_owned(), told)
    });
    let (severities, problems): (Vec<_>, Vec<_>) = told.unzip();
    encode_value(&Answer { severities, problems }).to_vec()
}

/// Reads the answer to `Question::Problems`.
fn decode(bytes: &[u8]) -> Result<Vec<Problem>, DecodeError> {
    // Version 0.1.19 answers with a plain list if it has no problem.
    if bytes == &*encode_value(&Vec::<Told>::new()) {
        return Ok(Vec::new());
    }
    let Answer { severities, problems } = decode_value(bytes)?;
    let problem =
        |(Told { kind, shard, node, path, message, remedy, seconds, count }, severity): (_, String)| {
            let kind = ProblemKind::named(&kind);
            let severity = Severity::named(&severity);
            Problem { kind, severity, shard, node, path, message, remedy, seconds, count, advice: None }
        };
    Ok(problems.into_iter().zip(severities).map(problem).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::ShardId;

    fn problems(count: u32) -> Vec<Problem> {
        let problem = |number: u32| {
            let kind = ProblemKind::ALL[number as usize % ProblemKind::ALL.len()];
            let problem = Problem::new(kind, "what", "remedy").at_path("p".repeat(number as usize % 900));
            let problem = problem.with_severity(Severity::ALL[number as usize % 3]);
            Problem { seconds: 7, ..problem.in_shard(ShardId(number)).of_node(NodeId(2)) }
        };
        (0..count).map(problem).collect()
    }

    #[test]
    fn problems_read_back_and_no_changed_byte_makes_a_panic() {
        assert_eq!(size_of::<rkyv::Archived<Told>>(), 80, "the size is part of the format");
        let bytes = encode(problems(20), Tools::Calls);
        assert_eq!(decode(&bytes), Ok(problems(20)));
        for place in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[place] ^= 1 << (place % 8);
            let _either = decode(&changed);
        }
    }

    #[test]
    fn no_problem_reads_back_also_as_the_last_release_sends_it() {
        assert_eq!(decode(&encode(Vec::new(), Tools::Calls)), Ok(Vec::new()));
        assert_eq!(decode(&encode_value(&Vec::<Told>::new())), Ok(Vec::new()));
    }

    #[test]
    fn a_long_answer_is_bounded_and_counts_every_problem() {
        let bytes = encode(problems(5000), Tools::Calls);
        assert!(bytes.len() < 2 * TEXT_BYTES_MAX, "{}", bytes.len());
        assert_eq!(decode(&bytes).expect("it is whole").iter().map(|told| told.count).sum::<u64>(), 5000);
    }
}

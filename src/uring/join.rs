//! Waits for many futures of one task.

use futures_util::future::join_all;
use futures_util::stream::{FuturesOrdered, StreamExt};

/// Most futures that `join_all` keeps in one allocation. With more, each gets an allocation and a waker of its own.
const GROUP: usize = 30;

/// Returns the results of all futures, in their order. Neighbours share an allocation and a waker, which suits futures
/// that become ready together.
pub async fn join_in_groups<F: Future>(futures: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let mut futures = futures.into_iter().peekable();
    let mut groups = Vec::new();
    let mut count = 0;
    while futures.peek().is_some() {
        groups.push(join_all(futures.by_ref().take(GROUP).inspect(|_| count += 1)));
    }
    if groups.len() == 1 {
        return groups.remove(0).await;
    }
    let mut results = Vec::with_capacity(count);
    let mut groups = FuturesOrdered::from_iter(groups);
    while let Some(group) = groups.next().await {
        results.extend(group);
    }
    results
}

//! Checks of the limits that the host sets for this process: open files and huge pages.

use std::fs;

use super::check::{CheckStatus, HostCheck};

/// Number of files that a node of a few shards may have open: connections, logs, and segments that are read or written.
const FILES_MIN: u64 = 4096;

pub(super) fn memory() -> Vec<HostCheck> {
    let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let huge = fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled").unwrap_or_default();
    vec![files(&limits), huge_pages(&huge)]
}

fn files(limits: &str) -> HostCheck {
    let name = "open files";
    match limit(limits, "Max open files") {
        Some(most) if most >= FILES_MIN => HostCheck::good(name, most.to_string()),
        Some(most) => HostCheck::new(name, CheckStatus::Slower, most.to_string()).change(format!(
            "raise it to {FILES_MIN} or more (`ulimit -n`, systemd LimitNOFILE=, docker --ulimit nofile=): many \
             peers and small segments need them"
        )),
        None => HostCheck::new(name, CheckStatus::Unknown, "the limit cannot be read"),
    }
}

/// Returns the soft limit from a line of /proc/self/limits.
fn limit(limits: &str, name: &str) -> Option<u64> {
    let soft = limits.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?;
    if soft == "unlimited" { Some(u64::MAX) } else { soft.parse().ok() }
}

fn huge_pages(enabled: &str) -> HostCheck {
    let name = "transparent huge pages";
    let chosen = enabled.split_whitespace().find(|word| word.starts_with('[')).unwrap_or_default();
    match chosen {
        "[always]" | "[madvise]" => HostCheck::good(name, chosen.trim_matches(['[', ']'])),
        "" => HostCheck::new(name, CheckStatus::Unknown, "the kernel does not say"),
        other => HostCheck::new(name, CheckStatus::Slower, other.trim_matches(['[', ']'])).change(
            "`echo madvise >/sys/kernel/mm/transparent_hugepage/enabled`: registered buffers on huge pages cost less",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: &str = "Limit                     Soft Limit           Hard Limit           Units     \n\
                          Max open files            1024                 524288               files     \n\
                          Max locked memory         unlimited            unlimited            bytes     \n";

    #[test]
    fn a_small_limit_is_named_with_what_to_raise() {
        let check = files(LIMITS);
        assert_eq!((check.standing, check.found.as_str()), (CheckStatus::Slower, "1024"));
        assert!(check.change.contains("LimitNOFILE"), "{}", check.change);
        assert_eq!(files(&LIMITS.replace("1024", "65536")).standing, CheckStatus::Good);
        assert_eq!(files("").standing, CheckStatus::Unknown);
        assert_eq!(limit(LIMITS, "Max locked memory"), Some(u64::MAX));
    }

    #[test]
    fn huge_pages_that_are_switched_off_are_named() {
        assert_eq!(huge_pages("always [madvise] never\n").standing, CheckStatus::Good);
        assert_eq!(huge_pages("always madvise [never]\n").standing, CheckStatus::Slower);
        assert_eq!(huge_pages("").standing, CheckStatus::Unknown);
    }
}

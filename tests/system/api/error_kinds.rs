//! Tests the conversions of the library's errors to the common one, and to that of the standard library.

use std::io;
use std::path::PathBuf;

use ringway::admin::backup::Backups;
use ringway::admin::checkpoint::CheckpointError;
use ringway::admin::directory::CommitError;
use ringway::admin::host::Errno;
use ringway::admin::offline::{IdentityError, RejoinError, RootError};
use ringway::testing::TestCluster;
use ringway::{ChangeError, Error, ErrorKind, LocateError, Shard};

#[test]
fn one_error_type_takes_the_errors_of_all_calls_and_keeps_the_original() {
    fn copy(shard: &Shard, from: &str, to: &str) -> Result<(), Error> {
        let bytes = shard.get(from).wait()?.read(..).wait()?;
        shard.put(to, bytes).wait()?;
        Ok(())
    }
    let nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    shard.put("a", "content").wait().expect("stored");
    let absent = copy(&shard, "absent", "b").expect_err("there is no source").context("copying");
    assert_eq!((absent.kind(), absent.downcast_ref()), (ErrorKind::NotFound, Some(&LocateError::NotFound)));
    assert_eq!(absent.to_string(), format!("copying: {}", LocateError::NotFound));
    let invalid = copy(&shard, "a", "../b").expect_err("the path leaves the shard");
    assert_eq!(invalid.kind(), ErrorKind::InvalidInput, "{invalid}");
    assert!(
        invalid.downcast_ref::<ChangeError>().is_some() && invalid.downcast_ref::<LocateError>().is_none()
    );
}

#[test]
fn an_error_number_keeps_its_kind_through_every_wrapper() {
    for (errno, kind, of_std) in [
        (libc::ENOSPC, ErrorKind::DiskFull, io::ErrorKind::StorageFull),
        (libc::EDQUOT, ErrorKind::DiskFull, io::ErrorKind::QuotaExceeded),
        (libc::EACCES, ErrorKind::Config, io::ErrorKind::PermissionDenied),
    ] {
        let error = RejoinError::Root(RootError::Identity(IdentityError::Disk { errno: Errno(errno) }));
        let wrapped = io::Error::from(error);
        assert_eq!(wrapped.kind(), of_std);
        let back = Error::from(wrapped);
        assert_eq!((back.kind(), back.errno()), (kind, Some(errno)));
        assert!(back.downcast_ref::<RejoinError>().is_some());
    }
    let short = RootError::Disk { doing: "open", path: PathBuf::new(), errno: Errno::TOO_MANY_FILES };
    assert_eq!(Error::from(short).kind(), ErrorKind::TooManyOpenFiles);
}

#[test]
fn a_full_disk_keeps_its_kind_in_the_error_of_another_call() {
    let full = || ChangeError::DiskFull { why: String::new() };
    let all = [Error::from(CheckpointError::from(full())), CommitError::Change(full()).into()];
    assert_eq!(all.map(|error| error.kind()), [ErrorKind::DiskFull; 2]);
}

#[test]
fn a_root_in_use_and_a_missing_backup_have_their_kinds() {
    let nodes = TestCluster::new(1);
    let in_use = nodes.builder(1).open().expect_err("the root is in use");
    assert_eq!(Error::from(in_use).kind(), ErrorKind::Conflict);
    let missing = Backups::open(nodes.root(1).join("absent")).map(drop).expect_err("it has no backups");
    assert_eq!(Error::from(missing).kind(), ErrorKind::NotFound);
}

#[test]
fn the_standard_library_does_not_retry_an_interrupted_call() {
    let wrapped = io::Error::from(Error::new(ErrorKind::Interrupted, "stopped"));
    assert_ne!(wrapped.kind(), io::ErrorKind::Interrupted);
    assert_eq!(Error::from(wrapped).kind(), ErrorKind::Interrupted);
}

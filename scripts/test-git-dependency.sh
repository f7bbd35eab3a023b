#!/usr/bin/env bash
# Builds and runs a program outside of the checkout that depends on ringway and ringway-object-store by a git URL.
#
#   scripts/test-git-dependency.sh
#
# The program gets the last commit, without uncommitted changes. Like any embedder, it has neither Cargo.lock nor the
# profiles of this project. Its build is removed afterwards, unless CARGO_TARGET_DIR names a place for it.
set -euo pipefail
[ $# -eq 0 ] || { echo "usage: $0" >&2; exit 2; }
[ -z "${CARGO_TARGET_DIR-}" ] || CARGO_TARGET_DIR=$(realpath -m "$CARGO_TARGET_DIR")
cd "$(dirname "$0")/.."
origin="git = \"file://$PWD\", rev = \"$(git rev-parse HEAD)\""
program=$(mktemp -d)
trap 'rm -rf "$program"' EXIT
cd "$program"
mkdir src

cat >Cargo.toml <<END
[package]
name = "outside"
edition = "2024"

[dependencies]
ringway = { $origin, default-features = false, features = ["testing"] }
ringway-object-store = { $origin }
tokio = { version = "1", features = ["macros", "rt"] }

[profile.dev]
debug = false

[workspace]
END

cat >src/main.rs <<'END'
use ringway::testing::TestCluster;
use ringway_object_store::RingwayStore;
use ringway_object_store::object_store::{Error, ObjectStore, ObjectStoreExt, PutMode};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let cluster = TestCluster::new(3);
    let [one, two, three] = [1, 2, 3].map(|node| RingwayStore::new(cluster.shard(node)));
    let key = "log/1".into();
    one.put_opts(&key, "first".into(), PutMode::Create.into()).await?;
    let second = two.put_opts(&key, "second".into(), PutMode::Create.into()).await;
    assert!(matches!(second, Err(Error::AlreadyExists { .. })), "{second:?}");
    assert_eq!(three.get(&key).await?.bytes().await?, "first");
    println!("node 1 created {key}, node 2 was refused, and node 3 read it");
    Ok(())
}
END

cargo run

//! A node that the commands of `ringway` can operate: `cargo run --example server -- node-1.toml`.

use std::time::Duration;

use ringway::ShardId;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let config = std::env::args().nth(1).ok_or("usage: server CONFIG")?;
    loop {
        let node = ringway::start(&config)?; // the admin endpoint, the page, the metrics and S3 answer from here on
        node.engine().ready(Duration::from_secs(60)).wait()?; // founds or finds the cluster
        let path = format!("greetings/{}", node.engine().config().node);
        node.shard(ShardId(0))?.put(&path, "hello").wait()?;
        println!("wrote {path}");

        // An engine does its work here. If the cluster is recovered without this node, the engine begins again.
        node.ended().wait()?;
        node.shut_down()?;
    }
}

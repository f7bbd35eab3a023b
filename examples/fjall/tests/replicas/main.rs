//! Tests replicas of a fjall database under load: `cargo build && cargo test -p ringway-fjall-example`.

mod clustered;
mod pulled;

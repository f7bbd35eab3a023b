//! `ringway up`: runs a whole cluster on this machine, with one process per node.
//!
//! - `root` locks the cluster's directory, `prepare` creates its files with free `ports`, and `plan` reads them.
//! - `children` starts and stops the processes.
//! - `import` and `sample` select the files, `copy` copies them into node 1, and `register` registers them.
//! - `compared` remembers the files that a repeated import need not read.
//! - `live` gives node 1 the directory of a running engine instead.
//! - `watch` reads the status of all nodes, and `run` calls the steps in order.
//!
//! The command changes the cluster only through the admin endpoint of node 1.

mod args;
mod children;
mod compared;
mod copier;
mod copy;
mod import;
mod live;
mod plan;
mod ports;
mod prepare;
mod register;
mod root;
mod run;
mod s3;
mod sample;
mod watch;

pub(crate) use args::{Up, Verbosity};
pub(crate) use plan::CONFIG;
pub(crate) use run::run;

//! Tests of the endpoint for S3, on real processes. `store` starts them, and `support::s3` signs the requests.

mod abandoned;
mod access;
mod damage;
mod elsewhere;
mod habits;
mod key_files;
mod limits;
mod objects;
mod operations;
mod readiness;
mod repeats;
mod stops;
mod store;

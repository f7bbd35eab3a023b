//! Tests of the endpoint for S3, on real processes. `store` starts them, and `support::s3` signs the requests.

mod access;
mod elsewhere;
mod key_files;
mod limits;
mod objects;
mod operations;
mod repeats;
mod store;

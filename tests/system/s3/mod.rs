//! Tests of the endpoint for S3, on real processes. `client` signs the requests.

mod access;
mod client;
mod elsewhere;
mod objects;

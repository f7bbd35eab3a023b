//! Tests nodes under the conditions of a service or a container: files of other users, a log driver, a seccomp profile.

mod log;
mod other_user;
mod pair;
mod reload;
mod seccomp;
mod surroundings;

//! Work of a core for the calls that need more than a few lines. The closure of such a call names a function here.

pub(crate) mod bytes;
pub(crate) mod change;
pub(crate) mod events;
pub(crate) mod find;
pub(crate) mod health;
pub(crate) mod kept;
pub(crate) mod read;
pub(crate) mod tail;
pub(crate) mod trash;

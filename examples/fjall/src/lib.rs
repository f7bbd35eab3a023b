//! Parts that the two examples with fjall and their tests share.

pub mod cluster;
pub mod cut;
pub mod load;
pub mod source;

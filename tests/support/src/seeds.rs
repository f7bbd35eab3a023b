//! Seeds of a test.

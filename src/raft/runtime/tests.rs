//! Runs openraft's conformance suite on this runtime, on the kernel's ring. The suite asserts upper bounds on
//! times, which hold on a busy machine only with the clock of `test_clock`.

use super::tasks::CoreRuntime;

#[test]
fn the_runtime_passes_openrafts_suite() {
    openraft_rt::testing::Suite::<CoreRuntime>::test_all();
}

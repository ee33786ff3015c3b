//! Tells tests whether to use a reduced size. The default test profile, which runs for every change, does
//! less work than `make test-all`.

/// Returns whether the default profile of the test runner is in use.
pub fn is_quick_profile() -> bool {
    std::env::var("NEXTEST_PROFILE").is_ok_and(|profile| profile == "default")
}

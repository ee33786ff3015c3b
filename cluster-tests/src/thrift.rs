//! What the tests of each change spare themselves, and `make test-all` does not.

/// Whether the tests run for one change.
pub fn is_thrifty() -> bool {
    std::env::var("NEXTEST_PROFILE").is_ok_and(|profile| profile == "default")
}

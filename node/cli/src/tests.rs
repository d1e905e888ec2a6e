//! The command line itself, and that its reference says what it does.

use super::*;

#[test]
fn the_command_line_is_well_formed() {
    command().debug_assert();
}

#[test]
fn a_missing_token_error_names_the_flag() {
    use flower_api::{admin::AdminError, wire::Problem};
    let missing = || Problem::new(401, "unauthenticated", "t", "d");
    let client = format!("{:?}", Failure::from(missing()));
    assert!(client.contains("--token or FLOWER_TOKEN"), "{client}");
    let admin = Failure::from(AdminError::Refused(Box::new(missing())));
    let admin = format!("{admin:?}");
    assert!(
        admin.contains("--admin-token or FLOWER_ADMIN_TOKEN"),
        "{admin}"
    );
    let other = Failure::from(Problem::new(403, "other", "t", "d"));
    assert!(!format!("{other:?}").contains("--token"));
}

#[test]
fn failures_have_the_codes_that_the_help_lists() {
    use flower_api::wire::Problem;
    let refused = Failure::from(Problem::new(400, "invalid-args", "t", "d"));
    let unknown = Failure::from(Problem::new(504, "timeout", "t", "d").unknown());
    let not_sent = super::client::NoAnswer::NotSent {
        url: "u".into(),
        why: "w".into(),
    };
    let codes = [
        (Failure::here("x").code(), exit::FAILED),
        (refused.code(), exit::REFUSED),
        (Failure::from(not_sent).code(), exit::UNREACHABLE),
        (unknown.code(), exit::UNKNOWN),
        (exit::FATAL, exit::FATAL),
    ];
    for (code, expected) in codes {
        assert_eq!(code, expected);
        assert!(EXIT_CODES.contains(&format!("\n  {code} ")), "{code}");
    }
}

//! Applications under `flower dev`, npm libraries and the test helper. Needs Node.js and npm on PATH.

use std::{env, path::Path, process::Command};

fn node_test(file: &str) {
    node_test_with(file, &[]);
}

fn node_test_with(file: &str, variables: &[(&str, String)]) {
    let binary = Path::new(env!("CARGO_BIN_EXE_flower")).parent().unwrap();
    let output = Command::new("node")
        .arg(
            Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("tests/project")
                .join(file),
        )
        .env(
            "PATH",
            format!("{}:{}", binary.display(), env::var("PATH").unwrap()),
        )
        .env("TZ", "UTC")
        .envs(variables.iter().cloned())
        .output()
        .expect("node must be on PATH");
    let [stdout, stderr] =
        [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(output.status.success(), "{stdout}{stderr}");
}

#[test]
fn a_new_project_installs_and_builds() {
    node_test("init.mjs");
}

#[test]
fn a_restore_gives_the_right_data_and_holds_its_jobs() {
    node_test("restored-copies.mjs");
}

#[test]
fn backups_hold_the_bytes_of_files() {
    node_test("files-backup.mjs");
}

#[test]
fn projects_are_bundled_and_checked() {
    node_test("bundler.mjs");
}

#[test]
fn libraries_give_the_same_results_as_in_node() {
    node_test("libraries.mjs");
}

#[test]
fn javascript_gives_the_same_results_as_in_node() {
    node_test("language.mjs");
}

#[test]
fn what_compiles_also_runs() {
    node_test("forms.mjs");
}

#[test]
fn dates_are_formatted_as_in_node() {
    node_test("dates.mjs");
}

#[test]
fn lists_and_reports_keep_working_as_they_grow() {
    node_test("growing.mjs");
}

#[test]
fn the_booking_example_follows_local_days() {
    node_test("bookings.mjs");
}

#[test]
fn the_test_helper_runs_an_application() {
    node_test("testing.mjs");
}

#[test]
fn the_readme_application_serves_signed_in_users() {
    node_test("readme.mjs");
}

#[test]
fn nodes_give_memory_back() {
    node_test("memory.mjs");
}

#[test]
fn no_write_vanishes_and_no_result_is_silently_wrong() {
    node_test("safe-defaults.mjs");
}

#[test]
fn a_rollback_keeps_added_fields() {
    node_test("rollback-fields.mjs");
}

#[test]
fn mistakes_in_an_application_give_nobody_access() {
    node_test("access.mjs");
}

#[test]
#[ignore = "needs the history of the repository; runs with --all"]
fn users_sign_in_to_an_application_that_was_not_upgraded() {
    node_test("old-logins.mjs");
}

#[test]
fn actions_work_on_one_node() {
    node_test("actions.mjs");
}

#[test]
fn actions_and_endpoints_work_on_clusters() {
    node_test("actions-clusters.mjs");
}

#[test]
fn endpoints_stream_in_both_directions() {
    node_test("streams.mjs");
}

#[test]
fn model_and_storage_libraries_work_unchanged() {
    node_test("web-libraries.mjs");
}

#[test]
fn retries_keep_steps_and_report_different_arguments() {
    node_test("retries.mjs");
}

#[test]
fn jobs_wait_for_room_and_outlast_a_shutdown() {
    node_test("job-load.mjs");
}

#[test]
fn tenants_share_the_memory_and_threads_of_actions() {
    node_test("action-load.mjs");
}

#[test]
fn logs_keep_errors_whole() {
    node_test("errors.mjs");
}

#[test]
fn fetch_decodes_verifies_and_trusts_additional_cas() {
    let identities = [(); 2].map(|()| {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        serde_json::json!({ "cert": made.cert.pem(), "key": made.signing_key.serialize_pem() })
    });
    let identities = serde_json::json!(identities).to_string();
    node_test_with("fetch.mjs", &[("TLS_IDENTITIES", identities)]);
}

#[test]
fn a_missing_variable_fails_only_its_readers() {
    node_test("variables.mjs");
}

#[test]
fn tables_of_all_partitions_are_exported() {
    node_test("analytics.mjs");
}

#[test]
#[ignore = "needs DuckDB and PostgreSQL; runs with --all"]
fn bulk_exports_load_into_duckdb_and_postgresql() {
    node_test("analytics-sql.mjs");
}

#[test]
#[ignore = "imports large files on six nodes; runs with --all"]
fn bulk_imports_outlast_kills_moves_and_restores() {
    node_test("import-faults.mjs");
}

#[test]
fn imported_references_are_translated() {
    node_test("references.mjs");
}

#[test]
fn traces_follow_the_opentelemetry_conventions() {
    node_test("otel.mjs");
}

#[test]
fn actions_use_npm_packages_and_web_crypto() {
    node_test("actions-packages.mjs");
}

#[test]
fn passwords_are_hashed_with_argon2id() {
    node_test("passwords.mjs");
}

#[test]
fn users_sign_up_in_and_out() {
    node_test("auth.mjs");
}

#[test]
fn react_email_renders() {
    node_test("react-email.mjs");
}

#[test]
#[ignore = "loads a large bundle four times; runs with --all"]
fn every_better_auth_plugin_in_the_manual_works() {
    node_test("auth-plugins.mjs");
}

#[test]
fn changed_credentials_end_links_and_racing_sign_ins() {
    node_test("auth-credentials.mjs");
}

#[test]
fn organizations_are_tenants() {
    node_test("tenants.mjs");
}

#[test]
fn tenants_follow_changes_of_people_and_plans() {
    node_test("tenants-changes.mjs");
}

#[test]
#[ignore = "takes a minute; runs with --all"]
fn large_tenants_are_copied_and_deleted_in_batches() {
    node_test("tenants-large.mjs");
}

#[test]
fn access_to_tenants_agrees_with_a_model() {
    node_test("tenants-model.mjs");
}

#[test]
#[ignore = "takes minutes; runs with --all"]
fn longer_histories_of_tenants_agree_with_the_model() {
    for seed in 2..=4 {
        let variables = [("SEED", seed.to_string()), ("ROUNDS", "3".into())];
        node_test_with("tenants-model.mjs", &variables);
    }
}

#[test]
fn partitions_are_deleted_and_their_names_reused() {
    node_test("partition-names.mjs");
}

#[test]
fn the_login_adapter_passes_better_auths_tests() {
    node_test("auth-adapter.mjs");
}

#[test]
#[ignore = "takes most of a minute; runs with --all"]
fn every_better_auth_suite_passes() {
    node_test_with("auth-adapter.mjs", &[("ALL_SUITES", "true".into())]);
}

#[test]
fn web_crypto_agrees_with_node() {
    node_test("web-crypto.mjs");
}

#[test]
fn text_search_agrees_with_a_model() {
    node_test("search.mjs");
}

#[test]
fn searches_for_any_word_rank_with_bm25() {
    node_test("search-any.mjs");
}

#[test]
fn ranges_skip_and_merge() {
    node_test("feeds.mjs");
}

#[test]
fn rows_expire() {
    node_test("expiry.mjs");
}

#[test]
fn migrations_run_once_in_every_partition() {
    node_test("migrations.mjs");
}

#[test]
fn restores_keep_jobs_and_table_imports_exactly_once() {
    node_test("restored-jobs.mjs");
}

#[test]
fn restored_and_imported_partitions_catch_up_on_migrations() {
    node_test("restored-migrations.mjs");
}

#[test]
fn deletions_follow_their_rules() {
    node_test("deleting.mjs");
}

/// Runs a test of files against an S3 server.
fn files_test(file: &str) {
    use crate::backup_tls::s3::{S3, URL};
    let dir = tempfile::tempdir().unwrap();
    let s3 = S3::start(dir.path());
    let server = serde_json::json!({
        "url": URL, "endpoint": s3.endpoint, "credentials": s3.credentials, "objects": s3.objects,
    });
    node_test_with(file, &[("S3_SERVER", server.to_string())]);
}

#[test]
fn files_pass_through_every_node() {
    files_test("files.mjs");
}

#[test]
fn files_are_read_and_written_by_actions() {
    files_test("files-actions.mjs");
}

#[test]
fn files_are_swept_once_nothing_can_need_them() {
    files_test("files-sweep.mjs");
}

#[test]
fn files_outlive_other_clusters_in_their_store() {
    files_test("files-folders.mjs");
}

#[test]
fn expired_rows_are_counted_before_they_are_deleted() {
    node_test("expiry-warnings.mjs");
}

#[test]
fn backup_commands_warn_and_bulk_writes_wait_for_the_archiver() {
    node_test("backup-commands.mjs");
}

#[test]
fn a_superseded_cluster_calls_no_other_service() {
    node_test("superseded.mjs");
}

#[test]
fn a_standby_notices_that_its_source_has_left_the_archive() {
    node_test("moved-archive.mjs");
}

#[test]
fn files_that_are_known_to_be_damaged_are_refused() {
    files_test("files-damaged.mjs");
}

#[test]
fn the_deepest_rows_can_be_read() {
    node_test("deep-rows.mjs");
}

#[test]
fn stopped_imports_say_how_to_resume() {
    node_test("import-resume.mjs");
}

#[test]
fn calls_appear_in_logs_and_metrics() {
    node_test("logs.mjs");
}

#[test]
#[ignore = "builds an OpenTelemetry receiver with Go; runs with --all"]
fn traces_reach_an_otlp_receiver() {
    node_test("traces.mjs");
}

//! Encrypted archives: their keys, their format, and what happens without a key.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use flower_api::{
    backup::{
        BackupStatus,
        encryption::{Header, Key, MAX_KEYS},
    },
    report::Report,
};
use serde_json::{Value, json};

use super::{
    backup::{archived, status},
    call,
    common::{
        self, Node,
        group::{form, leads, transfer},
    },
    fails,
};

/// A key and its id. The ids come from `sha256sum`.
pub const OLD: [&str; 2] = [
    "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=",
    "630dcd2966c43366",
];
pub const NEW: [&str; 2] = [
    "4OHi4+Tl5ufo6err7O3u7/Dx8vP09fb3+Pn6+/z9/v8=",
    "9432c1a7d343fcfa",
];

const APP: &str = r#"
import { mutation, t, table } from "@flower/sdk";
table("notes", { text: t.text(100) });
export const note = mutation({ args: { text: t.text(100) } }, (tx, row) => tx.notes.insert(row));
"#;

/// A directory with an archive and a key file.
struct Site(tempfile::TempDir);

impl Site {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn url(&self) -> String {
        format!("file://{}", self.path("archive"))
    }

    /// Replaces a file at once, as the kubelet does, and returns its path.
    fn write(&self, name: &str, lines: &[&str]) -> String {
        fs::write(self.path("next"), lines.join("\n")).unwrap();
        fs::rename(self.path("next"), self.path(name)).unwrap();
        self.path(name)
    }

    fn settings(&self, encrypts: bool) -> Vec<String> {
        let mut settings = vec![
            format!("--backup-url={}", self.url()),
            "--backup-interval-ms=100".to_owned(),
            "--backup-schedule=0 0 29 2 *".to_owned(),
        ];
        settings.extend(encrypts.then(|| format!("--backup-keys-file={}", self.path("keys"))));
        settings
    }

    fn start(&self, name: &str, encrypts: bool) -> Node {
        Node::start(self.0.path(), name, &strs(&self.settings(encrypts)))
    }

    fn restart(&self, node: &mut Node, encrypts: bool, more: &[&str]) {
        node.stop();
        node.restart(&[&strs(&self.settings(encrypts)), more].concat());
        node.report("it is ready", |report| report.ready);
    }

    /// Restores with a file of these keys, if there are any.
    fn restore(&self, keys: &[&str], more: &[&str]) -> Result<Value, String> {
        let (data, url) = (tempfile::tempdir().unwrap(), self.url());
        let data = data.path().to_str().unwrap();
        let file = format!("--keys-file={}", self.write("restore-keys", keys));
        let mut args = vec!["restore", "--output=json", "--from", &url, "--data", data];
        args.extend((!keys.is_empty()).then_some(file.as_str()));
        match common::run(&[&args, more].concat()) {
            (0, output, _) => Ok(serde_json::from_str(&output).unwrap()),
            (_, output, error) => Err(output + &error),
        }
    }

    fn objects(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let (mut objects, mut folders) = (BTreeMap::new(), vec![self.0.path().join("archive")]);
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder).into_iter().flatten() {
                let path = entry.unwrap().path();
                match path.is_dir() {
                    true => folders.push(path),
                    false => drop(objects.insert(path.clone(), fs::read(path).unwrap())),
                }
            }
        }
        objects
    }

    /// The objects in the folders with this name, oldest first.
    fn paths(&self, folder: &str) -> Vec<PathBuf> {
        let paths = self.objects().into_keys();
        paths
            .filter(|path| path.parent().unwrap().ends_with(folder))
            .collect()
    }

    /// Runs the decryptor of the manual.
    fn decrypt(&self, object: &Path) -> Vec<u8> {
        let script = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../docs/examples/decrypt-backup.mjs"
        );
        let mut node = Command::new("node");
        let output = node
            .arg(script)
            .arg(self.path("keys"))
            .arg(object)
            .output()
            .unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        output.stdout
    }
}

pub fn strs(strings: &[String]) -> Vec<&str> {
    strings.iter().map(String::as_str).collect()
}

fn note(node: &Node, text: &str) {
    call(node, "m/note", &json!({ "text": text }), None);
}

/// An archived state, followed by another write under the same key.
fn checkpoint(node: &Node) -> Report {
    note(node, "before");
    let report = archived(node);
    note(node, "after");
    archived(node);
    report
}

fn revision(report: &Report) -> String {
    format!("--revision={}", report.positions.revision.0)
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes
        .windows(text.len())
        .any(|part| part == text.as_bytes())
}

/// Waits until the archive needs exactly these keys.
pub fn needs(node: &Node, ids: &[&str]) -> BackupStatus {
    status(node, &format!("the archive needs {ids:?}"), |status| {
        let needed = status
            .encryption
            .as_ref()
            .and_then(|keys| keys.needed.as_ref());
        needed.is_some_and(|needed| needed.iter().map(|key| &*key.id).eq(ids.iter().copied()))
    })
}

/// Waits for a snapshot that is later than the one in `before`.
fn snapshot_after(node: &Node, before: &Report) {
    let before = &before.backup.as_ref().unwrap().last_snapshot;
    status(node, "it takes a snapshot", |status| {
        status.last_snapshot.is_some() && status.last_snapshot != *before
    });
}

/// Waits until uploads have stopped for lack of a key.
pub fn is_blocked(node: &Node, reason: &str) -> BackupStatus {
    status(node, reason, |status| {
        let error = status
            .encryption
            .as_ref()
            .and_then(|keys| keys.error.as_ref());
        error.is_some_and(|why| why.contains(reason)) && error == status.error.as_ref()
    })
}

#[test]
fn each_time_needs_only_its_own_keys_until_retention_frees_them() {
    let site = Site::new();
    let mut nodes = [site.start("a", false)];
    form(&nodes, APP);
    let [node] = &mut nodes;
    archived(node);
    let plain = checkpoint(node);

    site.write("keys", &[OLD[0]]);
    site.restart(node, true, &[]);
    snapshot_after(node, &plain);
    needs(node, &["plaintext", OLD[1]]);
    let old = checkpoint(node);
    site.write("keys", &[NEW[0], OLD[0]]);
    snapshot_after(node, &old);
    note(node, "last");
    let new = archived(node);
    let window = needs(node, &["plaintext", OLD[1], NEW[1]]).window.unwrap();
    assert!(
        window.earliest_revision <= plain.positions.revision,
        "no gap"
    );
    let listed = common::json(&["backup", "list", "--from", &site.url()]);
    assert_eq!(listed[0]["neededKeys"][1]["id"], OLD[1], "{listed}");

    let checksum =
        |keys: &[&str], at: &[&str]| site.restore(keys, at).unwrap()["stateChecksum"].take();
    assert_eq!(checksum(&[NEW[0]], &[]), new.state_checksum);
    assert_eq!(checksum(&[OLD[0]], &[&revision(&old)]), old.state_checksum);
    // An older snapshot needs no key, but is no substitute.
    for keys in [&[OLD[0]][..], &[]] {
        let error = site.restore(keys, &[]).unwrap_err();
        assert!(error.contains(&format!("needs key {}", NEW[1])), "{error}");
    }
    let early = revision(&plain);
    assert_eq!(
        site.restore(&[], &[&early]).unwrap()["warnings"],
        Value::Null
    );
    let warnings = site.restore(&[NEW[0]], &[&early]).unwrap()["warnings"].to_string();
    assert!(warnings.contains("not encrypted"), "{warnings}");

    // With both encrypted snapshots incomplete, the replay passes from plaintext through both keys.
    node.stop();
    let parts = site.paths("parts");
    for part in &parts[1..] {
        fs::rename(part, part.with_extension("moved")).unwrap();
    }
    assert_eq!(
        checksum(&[OLD[0], NEW[0]], &[&revision(&new)]),
        new.state_checksum
    );
    for part in &parts[1..] {
        fs::rename(part.with_extension("moved"), part).unwrap();
    }

    site.write("keys", &[NEW[0]]);
    fs::remove_file(site.path("archive/test/g0/r0/head.json")).unwrap();
    node.restart(&strs(&site.settings(true)));
    let dropped = needs(node, &["plaintext", OLD[1], NEW[1]]);
    assert_eq!(dropped.encryption.unwrap().missing(), [OLD[1]]);
    common::json(&["backup", "verify", "--admin-url", &node.admin().0]);
    site.restart(node, true, &["--backup-retention-ms=1000"]);
    common::json(&["backup", "--admin-url", &node.admin().0]);
    needs(node, &[NEW[1]]);
}

#[test]
fn the_bucket_shows_no_row_and_the_decryptor_of_the_manual_reads_it() {
    const MARKER: &str = "a row that must stay secret";
    let site = Site::new();
    site.write("keys", &["# current", OLD[0]]);
    let mut nodes = [site.start("a", true)];
    form(&nodes, APP);
    archived(&nodes[0]);
    note(&nodes[0], MARKER);
    common::json(&["backup", "--admin-url", &nodes[0].admin().0]);
    nodes[0].stop();

    let (mut folders, mut salts) = (Vec::new(), Vec::new());
    for (path, bytes) in site.objects() {
        assert!(!contains(&bytes, MARKER), "{path:?}");
        if path.extension().unwrap() == "json" {
            let document: Value = serde_json::from_slice(&bytes).unwrap();
            assert!(
                document["format"] == 2 || path.ends_with("clock.json"),
                "{path:?}"
            );
            continue;
        }
        assert!(zstd::decode_all(&bytes[..]).is_err(), "{path:?}");
        let salt = Header::parse(&bytes).unwrap().unwrap().salt;
        assert!(!salts.contains(&salt));
        salts.push(salt);
        if contains(&zstd::decode_all(&site.decrypt(&path)[..]).unwrap(), MARKER) {
            folders.push(path.parent().unwrap().file_name().unwrap().to_owned());
        }
    }
    assert_eq!(folders, ["log", "parts"]);
}

#[test]
fn without_a_key_the_database_serves_and_the_archive_stays_as_it_is() {
    let site = Site::new();
    let mut nodes = [site.start("a", true)];
    form(&nodes, APP);
    let [node] = &mut nodes;
    is_blocked(node, "no backup key");
    assert_eq!(site.objects().len(), 0);
    site.write("keys", &[OLD[0]]);
    let first = archived(node).backup.unwrap();

    fs::remove_file(site.path("keys")).unwrap();
    is_blocked(node, &format!("the archive needs key {}", OLD[1]));
    let before = site.objects();
    for (lines, reason) in [
        (&[][..], "it has no key"),
        (&[OLD[0], "hunter2"], "line 2 is not"),
    ] {
        site.write("keys", lines);
        assert!(!is_blocked(node, reason).error.unwrap().contains("hunter2"));
        note(node, reason);
    }
    fails(
        &["backup", "verify", "--admin-url", &node.admin().0],
        OLD[1],
    );
    for (encrypts, reason) in [(true, "line 2 is not"), (false, "is encrypted, but")] {
        site.restart(node, encrypts, &[]);
        note(node, reason);
        is_blocked(node, reason);
        fails(&["backup", "--admin-url", &node.admin().0], reason);
    }
    assert!(site.objects() == before, "the archive has changed");

    site.write("keys", &[OLD[0]]);
    site.restart(node, true, &[]);
    let live = archived(node);
    let last = live.backup.unwrap();
    let failed_drill = last.last_drill.and_then(|drill| drill.error);
    assert_eq!((last.gaps, failed_drill), (Some(0), None));
    assert_eq!(
        (last.last_snapshot, last.warnings),
        (first.last_snapshot, vec![])
    );
    let restored = site.restore(&[OLD[0]], &[]).unwrap();
    assert_eq!(restored["stateChecksum"], live.state_checksum);
}

#[test]
fn during_a_rolling_restart_only_the_leaders_with_a_key_continue_the_log() {
    let site = Site::new();
    site.write("keys", &[OLD[0]]);
    let mut nodes = [site.start("a", false), site.start("b", false)];
    form(&nodes, APP);
    let plain = archived(&nodes[0]);
    site.restart(&mut nodes[1], true, &[]);
    let [old, new] = &nodes;
    transfer(&[old, new], new);
    snapshot_after(new, &plain);
    transfer(&[old, new], old);
    note(old, "while no key is loaded");
    is_blocked(old, "is encrypted, but");
    transfer(&[old, new], new);
    let live = archived(new);
    assert_eq!(live.backup.unwrap().gaps, Some(0));
    let restored = site.restore(&[OLD[0]], &[]).unwrap();
    assert_eq!(restored["stateChecksum"], leads(new).state_checksum);
}

/// An archive with a snapshot under each of two keys, and log after each. Never regenerate it.
fn sample() -> Site {
    let site = Site::new();
    let file = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/released/encrypted.tar.gz"
    );
    let mut tar = Command::new("tar");
    assert!(
        tar.args(["-xzf", file])
            .current_dir(site.0.path())
            .status()
            .unwrap()
            .success()
    );
    site
}

#[test]
fn the_first_encrypted_format_stays_readable() {
    let site = sample();
    for (key, target, checksum) in [
        (OLD, "--revision=5", "a5290e81fcd26c769d014c5d35b53058"),
        (NEW, "--revision=8", "439dc646001caac85eebc50a0828dad7"),
    ] {
        let restored = site.restore(&[key[0]], &[target]).unwrap();
        assert_eq!(restored["stateChecksum"], checksum);
        assert_eq!(restored["warnings"], Value::Null);
    }
}

#[test]
fn tampering_is_damage() {
    let (site, keys) = (sample(), [OLD[0], NEW[0]]);
    let (mut log, part) = (site.paths("log"), site.paths("parts").pop().unwrap());
    let (segment, other) = (log.pop().unwrap(), fs::read(&log[0]).unwrap());
    for object in [&segment, &part] {
        let intact = fs::read(object).unwrap();
        // The magic number, version, key id, salt, checksum, ciphertext and tag.
        let flipped = [0, 4, 5, 13, 45, 49, intact.len() - 1].map(|at| {
            let mut bytes = intact.clone();
            bytes[at] ^= 1;
            bytes
        });
        let truncated = [20, 49, intact.len() - 1].map(|length| intact[..length].to_vec());
        let replaced = [other.clone(), site.decrypt(object)];
        let corrupt = format!("{} is corrupt", object.file_name().unwrap().display());
        for bytes in flipped.into_iter().chain(truncated).chain(replaced) {
            fs::write(object, bytes).unwrap();
            // The log leads past a damaged snapshot.
            let result = site.restore(&keys, &[]);
            assert_eq!(result.is_ok(), *object == part, "{result:?}");
            assert!(format!("{result:?}").contains(&corrupt), "{result:?}");
        }
        fs::write(object, intact).unwrap();
    }
}

#[test]
fn a_key_file_may_have_any_common_form() {
    let site = Site::new();
    let ids = |bytes: &[u8]| {
        fs::write(site.path("keys"), bytes).unwrap();
        common::json(&["backup", "keys", "--keys-file", &site.path("keys")])
    };
    let (old, new) = (OLD[0], NEW[0]);
    let in_hex = hex::encode_upper(Key::parse_all(old).unwrap()[0].bytes());
    let url_safe = new.replace('+', "-").replace('/', "_").replace('=', "");
    for text in [
        format!("\u{feff}{new}\r\n\u{feff}{old}\r\n\r\n"),
        format!("# keys\n\n\t{new}  # since March\r{old}\n{new}"),
        format!("{url_safe}\n{in_hex}\n"),
    ] {
        let utf16 = Vec::from_iter(
            format!("\u{feff}{text}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes),
        );
        for bytes in [text.as_bytes(), &utf16] {
            assert_eq!(ids(bytes), json!([NEW[1], OLD[1]]), "{text}");
        }
    }
    let too_many = String::from_iter((0..=MAX_KEYS).map(|number| format!("{number:064x}\n")));
    for (text, reason) in [
        (format!("{new}\r\n{}", &old[..40]), "line 2"),
        (format!("{new}{old}"), "line 1"),
        ("a passphrase of 32 characters...".to_owned(), "line 1"),
        (format!("# {new}"), "no key"),
        (too_many, "more than 1024"),
    ] {
        assert!(
            Key::parse_all(&text).unwrap_err().contains(reason),
            "{text}"
        );
    }
}

//! Commands that wait for long work outlast a restart of their node.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    process::Stdio,
    sync::atomic::{AtomicU32, Ordering::SeqCst},
};

use crate::common::{Node, Process, flower, group::form, json};

const APP: &str = r#"import { migration, mutation, t, table } from "@flower/sdk";
const notes = table("notes", { n: t.int() });
export const add = mutation((tx) => tx.notes.insert({ n: 1 }));"#;

#[test]
fn a_wait_for_migrations_outlasts_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    // Held jobs keep the migration pending until the restart.
    let mut nodes = [Node::start(dir.path(), "a", &["--hold-jobs=true"])];
    form(&nodes, APP);
    let [node] = &mut nodes;
    let admin = node.admin().0;
    json(&["call", "add", "--url", &node.client()]);
    let next = dir.path().join("next.js");
    std::fs::write(&next, format!("{APP}\nmigration('m', notes, () => {{}});")).unwrap();
    json(&["deploy", next.to_str().unwrap(), "--admin-url", &admin]);

    let mut command = flower(&["migrations", "--wait", "--admin-url", &admin]);
    let mut waiter = Process(command.stderr(Stdio::piped()).spawn().unwrap());
    let mut progress = BufReader::new(waiter.0.stderr.take().unwrap()).lines();
    progress.next().unwrap().unwrap();
    node.stop();
    // The estimate of the rows may change first, which prints another line.
    let is_retrying = progress.any(|line| line.unwrap().contains("retrying: "));
    assert!(is_retrying, "the command has ended");
    node.restart(&[]);
    let rest = Vec::from_iter(progress.map(Result::unwrap));
    assert!(waiter.0.wait().unwrap().success(), "{rest:?}");
}

/// The step of [`lossy_proxy`]: 0 before the loss, 1 before the error page, and then 2.
static STEP: AtomicU32 = AtomicU32::new(0);

/// Passes requests on to a port, but loses the response to the first deployment, and responds to
/// the next request with an error page of its own.
fn lossy_proxy(port: u16) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let relay = move |mut client: TcpStream| {
        let mut node = TcpStream::connect(("127.0.0.1", port))?;
        let (mut responses, mut back) = (node.try_clone()?, client.try_clone()?);
        std::thread::spawn(move || std::io::copy(&mut responses, &mut back));
        let mut buffer = [0; 1 << 16];
        while let length @ 1.. = client.read(&mut buffer)? {
            let request = &buffer[..length];
            if STEP.compare_exchange(1, 2, SeqCst, SeqCst).is_ok() {
                let page =
                    "HTTP/1.1 502 Bad Gateway\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
                return client.write_all(page.as_bytes());
            }
            let deploys = request.starts_with(b"POST /v1/admin/deploy ");
            if deploys && STEP.compare_exchange(0, 1, SeqCst, SeqCst).is_ok() {
                client.shutdown(Shutdown::Both)?;
            }
            node.write_all(request)?;
        }
        std::io::Result::Ok(())
    };
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            std::thread::spawn(move || relay(client));
        }
    });
    url
}

#[test]
fn a_deployment_outlasts_a_lost_response_and_a_proxys_error_page() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = [Node::start(dir.path(), "a", &[])];
    form(&nodes, APP);
    let next = dir.path().join("next.js");
    std::fs::write(
        &next,
        format!("{APP}\nexport const two = mutation(() => 2);"),
    )
    .unwrap();
    let proxy = lossy_proxy(nodes[0].base + 2);
    json(&["deploy", next.to_str().unwrap(), "--admin-url", &proxy]);
    assert_eq!(STEP.load(SeqCst), 2);
    assert_eq!(nodes[0].ok("call two")["result"], 2);
}

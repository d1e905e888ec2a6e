//! A cluster of one-node groups, driven through the CLI.

use std::{
    fs::File,
    io::{Read, Write},
    net::TcpStream,
    path::PathBuf,
};

use flower_api::request::Request;
use flower_api::requests;
use flower_api::transport::{AdminRequest, AdminTransport, TimeoutClass};
use serde_json::{Value, from_value, json};

use super::common::{Node, Process, eventually, flower, group::wait, run};

pub const APP: &str = include_str!("app.js");

pub struct Cluster {
    pub nodes: Vec<Node>,
    dir: tempfile::TempDir,
}

impl Cluster {
    pub fn start(groups: usize) -> Self {
        Self::start_with(groups, &[])
    }

    pub fn start_with(groups: usize, flags: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let start = |group: usize| {
            let own = ["--group", &group.to_string(), "--join-cluster", "true"];
            let node = Node::start(dir.path(), &format!("g{group}"), &[&own, flags].concat());
            let member = node.report("it starts", |_| true).identity.member;
            let call = json!({"fence": {}, "cluster": "test", "group": group, "member": member, "address": node.peer(), "size": 1});
            wait(requests::Bootstrap.send(
                &node.admin_client(),
                &node.admin(),
                &from_value(call).unwrap(),
            ))
            .unwrap();
            node
        };
        let cluster = Self {
            nodes: (0..groups).map(start).collect(),
            dir,
        };
        if groups > 1 {
            cluster.register(&Vec::from_iter(0..groups)).unwrap();
        }
        cluster.deploy(APP).unwrap();
        cluster
    }

    /// Registers these nodes as groups 0, 1 and so on.
    pub fn register(&self, nodes: &[usize]) -> Result<(), String> {
        let group = |(group, node): (usize, &usize)| {
            let at = |offset| format!("127.0.0.1:{}", self.nodes[*node].base + offset);
            json!({"group": group, "nodes": [{"client": at(0), "admin": at(2)}]})
        };
        let call =
            json!({"fence": {}, "groups": Vec::from_iter(nodes.iter().enumerate().map(group))});
        let first = &self.nodes[0];
        wait(requests::SetGroups.send(
            &first.admin_client(),
            &first.admin(),
            &from_value(call).unwrap(),
        ))
        .map(drop)
        .map_err(|error| error.to_string())
    }

    pub fn restart(&mut self, group: usize) {
        self.nodes[group].restart(&["--group", &group.to_string()]);
        self.nodes[group].report("it is ready", |report| report.ready);
    }

    pub fn file(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// Deploys through the last group.
    pub fn deploy(&self, source: &str) -> Result<Value, String> {
        self.deploy_with(source, "")
    }

    pub fn deploy_with(&self, source: &str, flags: &str) -> Result<Value, String> {
        std::fs::write(self.file("app.js"), source).unwrap();
        self.nodes
            .last()
            .unwrap()
            .attempt(format!("deploy {} {flags}", self.file("app.js")).trim_end())
    }

    pub fn watch(&self, node: usize, partition: &str) -> Watch {
        let output = PathBuf::from(self.file(&format!("watch-{node}-{partition}")));
        let mut command = flower(&[
            "watch",
            "total",
            "--output",
            "json",
            "--partition",
            partition,
            "--url",
            &self.nodes[node].client(),
        ]);
        let process = Process(
            command
                .stdout(File::create(&output).unwrap())
                .spawn()
                .unwrap(),
        );
        Watch { process, output }
    }
}

pub struct Watch {
    pub process: Process,
    output: PathBuf,
}

impl Watch {
    /// Waits for a result, and returns all results up to it.
    pub fn until(&self, last: i64) -> Vec<i64> {
        eventually(&format!("the watch shows {last}"), || {
            let text = std::fs::read_to_string(&self.output).unwrap();
            let events = serde_json::Deserializer::from_str(&text)
                .into_iter::<Value>()
                .flatten();
            let seen: Vec<_> = events.filter_map(|event| event["value"].as_i64()).collect();
            (seen.last() == Some(&last)).then_some(seen)
        })
    }
}

impl Node {
    /// Runs a command against this node; returns its JSON output or its error.
    pub fn attempt(&self, command: &str) -> Result<Value, String> {
        let line = match command.starts_with("call") || command.starts_with("query") {
            true => format!("--output json {command} --url {}", self.client()),
            false => format!("--output json {command} --admin-url {}", self.admin().0),
        };
        match run(&Vec::from_iter(line.split(' '))) {
            (0, out, _) => Ok(serde_json::from_str(&out).unwrap()),
            (_, out, err) => Err(out + &err),
        }
    }

    /// Sends a request to the admin port; returns its response or its error.
    pub fn post(&self, path: &'static str, call: Value) -> Result<Value, String> {
        let at = self.admin();
        let request = AdminRequest::with(&at, path, TimeoutClass::Long, &call).unwrap();
        let response = wait(self.admin_client().exchange(&at, request));
        let decoded = response.and_then(|response| response.decoded(&at));
        decoded.map_err(|error| format!("{:?}: {error}", error.code()))
    }

    pub fn ok(&self, command: &str) -> Value {
        self.attempt(command)
            .unwrap_or_else(|why| panic!("{command}: {why}\n{}", self.log()))
    }

    pub fn fails(&self, command: &str, reason: &str) {
        let error = self.attempt(command).expect_err(command);
        assert!(error.contains(reason), "{command}: {error}");
    }

    pub fn call(&self, partition: &str, name: &str, args: Value) -> Value {
        self.ok(&format!("call {name} {args} --partition {partition}"))["result"].take()
    }

    /// The partition list, without the figures that change as time passes.
    pub fn list_without_rates(&self) -> Value {
        let mut list = self.ok("partition list");
        for row in list["partitions"].as_array_mut().unwrap() {
            row["usage"]["callsPerSecond"].take();
            row["usage"]["cpuCores"].take();
        }
        list
    }

    pub fn total(&self, partition: &str, list: &str) -> Value {
        self.ok(&format!(
            "query total {} --partition {partition}",
            json!({ "list": list })
        ))["result"]
            .take()
    }

    /// Sends a client request, and reads its response until it contains `end`.
    pub fn http(&self, request: &str, body: &Value, end: &str) -> (String, TcpStream) {
        let mut stream = TcpStream::connect(("127.0.0.1", self.base)).unwrap();
        stream
            .set_read_timeout(Some(crate::partitions::common::PATIENCE))
            .unwrap();
        let length = body.to_string().len();
        write!(stream, "{request} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}").unwrap();
        let (mut text, mut buffer) = (String::new(), [0; 4096]);
        while !text.contains(end) {
            let read = stream.read(&mut buffer).unwrap_or(0);
            assert!(read > 0, "no {end} in {text}");
            text += &String::from_utf8_lossy(&buffer[..read]);
        }
        (text, stream)
    }
}

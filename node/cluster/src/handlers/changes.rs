//! Describes the requests between groups that change something, for the audit log.

use std::{fmt::Debug, io::Write};

use bytes::Bytes;
use flower_engine::partition::{Change, Command};
use serde_json::{Value, json};

use crate::protocol::{
    Envelope,
    messages::Action,
    requests::{RESTORE, RUN},
};

/// The fields of a description.
pub const FIELDS: &str = "operation step id timeMs withoutTimers group groups bundle";

/// `None` for a request that only reads.
pub fn describe(request: &Bytes) -> Option<Value> {
    let envelope = Envelope::parse(request).ok()?;
    if envelope.number == RUN.number {
        return Some(of_command(&*RUN.body(&envelope).ok()?));
    }
    if envelope.number != RESTORE.number {
        return None;
    }
    let (partition, action) = RESTORE.body(&envelope).ok()?;
    let (operation, mut fields) = match action {
        Action::Run(call) | Action::RunFrom(call, _) => ("RestorePartition", json!(call)),
        Action::Undo(id) => ("UndoRestore", json!({ "id": id })),
        Action::Discard(id) => ("DiscardUndo", json!({ "id": id })),
        Action::Cancel(id) => ("CancelRestore", json!({ "id": id })),
    };
    fields["operation"] = json!(operation);
    fields["partition"] = json!(partition);
    Some(fields)
}

fn of_command(command: &Command) -> Value {
    let mut fields = match command {
        Command::Change(partition, _, Change::Move(group)) => {
            json!({ "partition": partition, "step": "Move", "group": group })
        }
        Command::Change(partition, _, step) => {
            json!({ "partition": partition, "step": variant(step) })
        }
        Command::Restore(partition, id, step) => {
            json!({ "partition": partition, "id": id, "step": variant(step) })
        }
        Command::Reserve(partition, _)
        | Command::SetQuota(partition, _)
        | Command::StartCanary(partition, _)
        | Command::SetFileQuota(partition, _)
        | Command::Provision(partition, _) => json!({ "partition": partition }),
        Command::Configure(config, _) => json!({ "bundle": config.bundle }),
        Command::KeepBundle(hash, _) => json!({ "bundle": hash }),
        Command::Shrink(groups) => json!({ "groups": groups }),
        _ => Value::Null,
    };
    fields["operation"] = json!(variant(command));
    fields
}

/// The name of an enum's variant. Its fields can hold megabytes of rows, so formatting stops early.
fn variant(value: &impl Debug) -> String {
    let mut start = [0; 32];
    let _ = write!(&mut start[..], "{value:?}");
    let name = start.into_iter().take_while(u8::is_ascii_alphanumeric);
    name.map(char::from).collect()
}

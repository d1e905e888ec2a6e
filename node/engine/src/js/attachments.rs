//! The server's access to the bytes that are attached to the messages of an action.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::action::Run;

/// Bytes that an action has sent, by the number in the `attachment` of their request.
pub type Attachments = BTreeMap<u64, Bytes>;

/// Takes the attachments of the requests of the last step.
pub fn take_attachments(run: &mut Run) -> Attachments {
    std::mem::take(&mut run.attachments)
}

/// Adds `bytes` as the `attachment` of the object that [`Run::settle`] has just been given.
pub fn attach_to_outcome(run: &mut Run, bytes: Box<[u8]>) {
    let event = run.events.last_mut().expect("a request has been settled");
    event.attachment = Some(bytes);
}

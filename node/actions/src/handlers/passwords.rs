//! An action's requests to hash and verify passwords.

use flower_api::{errors, sizing::ActionPlan, wire::Problem};
use flower_runtime::{env::ThreadId, host::release_free_memory, memory::Owner};
use rand::RngExt;
use serde_json::Value;

use crate::{
    context::Context,
    passwords::{Operation, SCRYPT_BYTES, StoredHash, invalid_hash, new_hash},
    problems::stopping,
};

/// Returns the new hash, or whether the password matches.
pub(crate) async fn perform(
    context: &Context,
    Operation { password, hash }: Operation,
) -> Result<Value, Box<Problem>> {
    let (actions, partition) = (&context.actions, &context.call.partition);
    let (passwords, group) = (&actions.passwords, &actions.node.group);
    let planned = actions.plan().password_bytes();
    let stored = hash.map(|hash| StoredHash::parse(&hash, planned.max(SCRYPT_BYTES)));
    let stored = stored.transpose().map_err(invalid_hash)?;
    let bytes = stored
        .as_ref()
        .map_or(ActionPlan::PASSWORD_BYTES, StoredHash::bytes);
    let is_large = bytes > ActionPlan::PASSWORD_BYTES;
    let salt: [u8; 16] = actions.random.lock().random();
    let slot = passwords.enqueue(partition)?;
    let turn = passwords.turn.clone().acquire_owned().await;
    let env = &group.env;
    let memory = match is_large {
        true => env.reserve_memory(Owner::Passwords, None, bytes).await?,
        false => env.memory().charge(Owner::Passwords, bytes),
    };
    let clock = group.env.clock.clone();
    let work = move || {
        let _turn = turn;
        let begun = clock.mono();
        let result = match &stored {
            Some(hash) => hash.verify(password.as_bytes()).map(Value::from),
            None => new_hash(&password, &salt).map(Value::from),
        };
        // The allocator might keep this memory.
        if is_large {
            release_free_memory();
        }
        drop((slot, memory));
        (result, clock.mono() - begun)
    };
    let (result, time) =
        (group.env.run_on(ThreadId::PASSWORDS, work).await).map_err(|_| stopping())?;
    group.workers.meters().charge(partition.name(), time);
    result.map_err(|why| {
        let detail = format!("cannot hash the password: {why}");
        Box::new(errors::INTERNAL.problem(detail))
    })
}

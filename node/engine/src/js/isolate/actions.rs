//! Runs the steps of actions. An isolate that has done so must not serve other calls.

use std::sync::Arc;

use flower_api::{
    Revision,
    access::{forbidden, unauthenticated},
};
use serde::Deserialize;
use serde_json::Value;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Isolate;
use crate::{
    Deadline, Limits, Stamp,
    js::{
        action::{ActionStep, Failed, Run},
        calls::{self, Failure},
        console,
        engine::{self, JsOutcome},
        messages::Output,
    },
};

#[derive(Deserialize)]
struct Effects {
    requests: Vec<Value>,
    cancelled: Vec<u64>,
    outcome: Option<String>,
}

impl Isolate {
    /// Delivers an action's new events. Unless this isolate ran its previous step and nothing since,
    /// `resumes` must be false, and the earlier events are replayed. All steps of an action share the
    /// gas of one call, which bounds a replay. Once it cannot be replayed, each step has that much.
    pub fn act(&mut self, run: &mut Run, resumes: bool, deadline: &Deadline) -> ActionStep {
        let mut step = ActionStep::default();
        run.identity = Arc::default();
        run.attachments.clear();
        if let Err(failure) = self.advance(run, resumes, deadline, &mut step) {
            step.outcome = Some(Err(self.failed(failure)));
        }
        run.is_low_on_gas = self.meter.is_half_spent();
        self.spent |= self.meter.stopped().is_some() || self.engine.has_jobs();
        for line in self.meter.console.borrow_mut().iter_mut().skip(run.lines) {
            let text = std::mem::take(&mut line.text);
            let mut line = flower_api::logs::Line {
                level: std::mem::take(&mut line.level),
                text: self
                    .meter
                    .source
                    .locate(run.redactor().apply(&text).into_owned()),
            };
            console::emit(&mut line);
            step.console.push(line);
        }
        run.lines += step.console.len();
        step
    }

    fn advance(
        &mut self,
        run: &mut Run,
        resumes: bool,
        deadline: &Deadline,
        step: &mut ActionStep,
    ) -> Result<(), Failure> {
        if resumes {
            self.meter.resume(deadline);
            if !run.is_replayable() {
                self.meter.renew_gas();
            }
        } else {
            run.replays += u64::from(run.delivered > 0);
            self.replay(run, deadline)?;
        }
        while run.delivered < run.forgotten + run.events.len() && step.outcome.is_none() {
            let output = self.deliver(run, run.delivered)?;
            run.effects = output.hash_after(run.effects);
            run.attachments.extend(output.attachments);
            run.delivered += 1;
            let effects: Effects = serde_json::from_str(&output.json)
                .map_err(|why| calls::broken(&run.name, why.to_string()))?;
            step.requests.extend(effects.requests);
            step.cancelled.extend(effects.cancelled);
            if let Some(outcome) = effects.outcome {
                step.outcome = Some(Ok(self.conclude(run, outcome)?));
            }
        }
        Ok(())
    }

    /// Brings a clean heap to the state after the delivered events.
    fn replay(&mut self, run: &Run, deadline: &Deadline) -> Result<(), Failure> {
        if !run.is_replayable() {
            return Err(calls::broken(&run.name, "its state has been lost"));
        }
        self.meter.in_action.set(true);
        if !self.engine.reset() {
            return Err(calls::broken(&run.name, "the isolate cannot be reset"));
        }
        let limits = Limits {
            wall_ms: self.limits.for_build().wall_ms,
            ..self.limits
        };
        self.meter.begin(&limits, deadline);
        self.engine.seed_crypto(run.entropy);
        let mut effects = 0;
        for event in 0..run.delivered {
            effects = self.deliver(run, event)?.hash_after(effects);
        }
        match effects == run.effects {
            true => Ok(()),
            false => Err(calls::broken(
                &run.name,
                "the action did not repeat its steps when it was resumed",
            )),
        }
    }

    fn deliver(&mut self, run: &Run, number: usize) -> Result<Output, Failure> {
        let event = &run.events[number - run.forgotten];
        // Hashed, so that `Math.random` reveals nothing of the key behind `crypto`.
        let seed = <sha2::Sha256 as sha2::Digest>::digest(
            [&run.entropy[..], &number.to_le_bytes()].concat(),
        );
        let stamp = Stamp {
            now_ms: event.now_ms,
            revision: Revision(0),
            seed: xxh3_64_with_seed(&seed, 0),
        };
        let effects = self.engine.deliver(event, stamp);
        self.spent |= effects.is_err();
        match self.meter.stopped() {
            Some(stop) => Err(self.meter.refusal(stop).into()),
            None => effects.map_err(|why| calls::broken(&run.name, run.redactor().apply(&why))),
        }
    }

    fn conclude(&self, run: &Run, mut outcome: String) -> Result<String, Failure> {
        let name = &run.name;
        if outcome == "d" {
            let why = format!(
                "the allow rule of '{name}' did not return true for this user and these arguments"
            );
            return Err(crate::CallError::Refused(forbidden(why)).into());
        }
        // A client repeats an action that was unauthenticated, so only an endpoint passes that on.
        let denial = match outcome.starts_with(['p', 'u']).then(|| outcome.remove(0)) {
            Some('u') if run.endpoint => Some(unauthenticated(denied_call(name))),
            letter => letter.map(|_| forbidden(denied_call(name))),
        };
        let outcome = match engine::outcome(outcome) {
            // The server limits the body of a response.
            JsOutcome::Result(json) if run.endpoint => return Ok(json),
            JsOutcome::Fault(json) => JsOutcome::Fault(run.redactor().apply_to_json(&json)),
            JsOutcome::Error(json) => JsOutcome::Error(run.redactor().apply_to_json(&json)),
            outcome => outcome,
        };
        calls::result(name, &run.signature, outcome, false, &self.limits).map_err(|failure| {
            let failure = failure.for_end_user(name, None);
            Failure {
                log: failure
                    .log
                    .map(|text| run.redactor().apply(&text).into_owned()),
                error: denial.map_or(failure.error, crate::CallError::Refused),
            }
        })
    }

    fn failed(&self, failure: Failure) -> Failed {
        let Failure { error, log } = self.locate(failure);
        Failed {
            thrown: log,
            ..error.into()
        }
    }
}

fn denied_call(name: &str) -> String {
    format!(
        "{name} made a call that its caller may not make; `flower logs --failed` shows which. To \
         make it as the service, pass ctx.asService"
    )
}

//! `flower recover`: shows what making one survivor the whole group would keep and lose, and does
//! so once the user confirms the last log index. The node makes the safety checks, which cannot be
//! overridden.

use clap::Args;
use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    admin::{Recover, Survey, SurveyedMember},
    report::ConfigVersion,
};

use super::{AdminTarget, Failure, Output, print, progress::with_spinner};

#[derive(Debug, Args)]
pub(super) struct RecoverArgs {
    /// Perform the recovery, discarding any writes after this index, which must be the last in
    /// this node's log.
    #[arg(long, value_name = "INDEX")]
    accept_loss_after: Option<u64>,
    #[command(flatten)]
    at: AdminTarget,
}

pub(super) async fn recover(args: RecoverArgs, output: Output) -> Result<(), Failure> {
    let (client, at) = args.at.client()?;
    let survey = with_spinner(
        "querying all members",
        requests::SurveyRecovery.send(&client, &at, &()),
    )
    .await?;
    let accepted = args.accept_loss_after;
    if let Some(accept_loss_after) = accepted {
        let member = survey.identity.member.ok_or_else(|| {
            Failure::here("the node has no member id: its data is missing or unreadable")
        })?;
        let call = Recover {
            member,
            accept_loss_after,
        };
        requests::Recover.send(&client, &at, &call).await?;
    }
    match output {
        Output::Json => print::json(&serde_json::json!({
            "accepted": accepted.is_some(),
            "survey": survey,
        })),
        Output::Text => {
            print::line(text(&survey, accepted.is_some()));
            Ok(())
        }
    }
}

fn text(survey: &Survey, accepted: bool) -> String {
    let identity = &survey.identity;
    let member = identity
        .member
        .map_or_else(|| "no member".to_owned(), |id| format!("member {id}"));
    let end = |at: Option<ConfigVersion>| {
        at.map_or_else(
            || "-".to_owned(),
            |at| format!("{} of term {}", at.index, at.term),
        )
    };
    let mut lines = vec![
        format!(
            "{} is {member}, revision {}",
            identity.name, survey.revision
        ),
        format!(
            "kept: this node's whole log, up to entry {} (known to be committed up to {})",
            end(survey.last_log),
            survey.committed
        ),
        "lost: any later writes that other members acknowledged; these cannot be detected while \
         those members are unreachable"
            .to_owned(),
    ];
    let rows = survey.others.iter().map(|other| {
        vec![
            other.member.to_string(),
            other.address.clone(),
            if other.voter { "voter" } else { "learner" }.to_owned(),
            end(other.last_log),
            describe_member(other),
        ]
    });
    let head = ["TO REMOVE", "ADDRESS", "ROLE", "LAST ENTRY", "STATE"];
    lines.push(print::table(&head, rows.collect(), 5).trim_fmt());
    lines.push(match (&survey.refused, survey.last_log, accepted) {
        (_, _, true) => {
            "accepted: the node will restart, check the members above again, and recover as a \
             single-member group. Monitor it with `flower status`, then add members as usual"
                .to_owned()
        }
        (Some(why), _, false) => format!("recovery would be refused: {why}"),
        (None, Some(last), false) => format!(
            "Nothing was changed. Check every surviving member and recover from the one with the \
             most recent log. If the members above cannot return, run this on the same node:\n  \
             flower recover --accept-loss-after {}",
            last.index
        ),
        (None, None, false) => "Nothing was changed: the log is empty".to_owned(),
    });
    lines.join("\n")
}

fn describe_member(other: &SurveyedMember) -> String {
    match (&other.why, other.answers) {
        (None, _) => "reachable".to_owned(),
        (Some(why), true) => format!("reachable: {why}"),
        (Some(why), false) => why.clone(),
    }
}

#[cfg(test)]
mod tests {
    use flower_api::{
        GroupId, MemberId, Revision,
        report::{Identity, Lifecycle},
    };

    use super::*;

    fn survey(refused: Option<&str>) -> Survey {
        Survey {
            identity: Identity {
                cluster: None,
                group: GroupId(0),
                member: Some(MemberId(7)),
                lifecycle: Lifecycle::Member,
                broken: None,
                copy: None,
                version: "0".into(),
                name: "db-g0-1".into(),
            },
            last_log: Some(ConfigVersion { term: 3, index: 41 }),
            committed: 40,
            revision: Revision(12),
            others: vec![SurveyedMember {
                member: MemberId(8),
                address: "db-g0-0:7701".into(),
                voter: true,
                answers: false,
                last_log: None,
                why: Some("no connection".into()),
            }],
            refused: refused.map(str::to_owned),
        }
    }

    #[test]
    fn suggests_the_confirmation_flag_only_if_the_node_would_accept_it() {
        let shown = text(&survey(None), false);
        assert!(shown.contains("--accept-loss-after 41"), "{shown}");
        assert!(shown.contains("no connection"), "{shown}");
        let shown = text(&survey(Some("a majority answers")), false);
        assert!(
            shown.contains("recovery would be refused: a majority answers"),
            "{shown}"
        );
        assert!(!shown.contains("--accept-loss-after"), "{shown}");
    }
}

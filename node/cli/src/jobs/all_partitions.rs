//! `flower timers` and `flower queues` with `--all-partitions`.

use flower_api::{
    admin::Endpoint,
    jobs::{Changed, Kind, Selection, Summary},
    request::Request,
    requests,
};
use serde_json::{Value, json};

use super::{
    Action, ChangeArgs, JOB_COLUMNS, ListArgs, SUMMARY_COLUMNS, Session, filter, job_row,
    print_count, summary_row,
};
use crate::{
    Failure, Output,
    admin_client::AdminClient,
    partition::each::{all, each},
    print,
};

struct Cluster<'a> {
    client: &'a AdminClient,
    at: &'a Endpoint,
    kind: Kind,
    output: Output,
}

pub(super) async fn run(
    kind: Kind,
    action: Option<Action>,
    (client, at): (&AdminClient, &Endpoint),
    output: Output,
) -> Result<(), Failure> {
    let cluster = Cluster {
        client,
        at,
        kind,
        output,
    };
    match action {
        None | Some(Action::List(ListArgs { name: None, .. })) => cluster.summarize().await,
        Some(Action::List(args)) => cluster.list(args).await,
        Some(Action::Cancel(args)) => {
            cluster
                .change(&requests::CancelJobs, "Cancelled", args)
                .await
        }
        Some(Action::Retry(args)) => {
            cluster
                .change(&requests::RetryJobs, "Rescheduled", args)
                .await
        }
    }
}

fn with_partition(partition: &str, mut value: Value) -> Value {
    value["partition"] = partition.into();
    value
}

impl Cluster<'_> {
    /// Runs `work` in the partitions that declare `name`, or in all of them.
    async fn visit<T>(
        &self,
        name: Option<&str>,
        work: impl AsyncFn(Session) -> Result<T, Failure>,
    ) -> Result<Vec<(String, T)>, Failure> {
        let one = async |client| {
            let session = Session::open(client, self.at.clone(), self.kind, self.output).await?;
            match name.is_none_or(|name| session.has(name)) {
                true => work(session).await.map(Some),
                false => Ok(None),
            }
        };
        let results = each(self.client, &all(self.client, self.at).await?, one)
            .await?
            .into_iter();
        let results: Vec<_> = results
            .filter_map(|(name, found)| Some((name.to_string(), found?)))
            .collect();
        match name.filter(|_| results.is_empty()) {
            Some(name) => Err(Failure::refused(format!(
                "no partition has a {} '{name}'",
                self.kind
            ))),
            None => Ok(results),
        }
    }

    /// Shows each declaration in the partitions where it has jobs.
    async fn summarize(&self) -> Result<(), Failure> {
        let all = self
            .visit(None, async |session| Ok(session.declared))
            .await?;
        let all = all
            .iter()
            .flat_map(|(partition, all)| all.iter().map(move |one| (partition, one)));
        let busy: Vec<(&String, &Summary)> = all
            .filter(|(_, one)| one.pending + one.failed > 0)
            .collect();
        if self.output == Output::Json {
            return print::json(&Vec::from_iter(
                busy.iter()
                    .map(|(name, one)| with_partition(name, json!(one))),
            ));
        }
        let rows = busy
            .iter()
            .map(|(name, one)| [vec![name.to_string()], summary_row(one)].concat());
        match busy.is_empty() {
            true => print::line(format!(
                "No {} has pending or failed jobs in any partition.",
                self.kind
            )),
            false => print::line(print::table(
                &[&["PARTITION"], &SUMMARY_COLUMNS[..]].concat(),
                rows.collect(),
                4,
            )),
        }
        Ok(())
    }

    async fn list(&self, args: ListArgs) -> Result<(), Failure> {
        if args.after.is_some() {
            return Err(Failure::here(
                "an id belongs to one partition; use --after with --partition",
            ));
        }
        let selection = Selection {
            name: args.name.unwrap_or_default(),
            filter: filter(None, args.key, args.failed),
            after: None,
            limit: Some(args.limit),
        };
        let list = async |session: Session| session.post(&requests::ListJobs, &selection).await;
        let mut pages = self.visit(Some(&selection.name), list).await?;
        pages.retain(|(_, page)| !page.jobs.is_empty());
        if self.output == Output::Json {
            return print::json(&Vec::from_iter(
                pages
                    .iter()
                    .map(|(name, page)| with_partition(name, json!(page))),
            ));
        }
        let rows = pages.iter().flat_map(|(name, page)| {
            page.jobs
                .iter()
                .map(move |job| [vec![name.clone()], job_row(job)].concat())
        });
        let head = [&["PARTITION"], &JOB_COLUMNS[..]].concat();
        print::line(print::table(&head, rows.collect(), head.len()));
        for (name, next) in pages
            .iter()
            .filter_map(|(name, page)| Some((name, page.next.as_ref()?)))
        {
            print::line(format!(
                "There are more; continue with --partition {name} --after {next}"
            ));
        }
        Ok(())
    }

    async fn change<R: Request<Body = Selection, Response = Changed>>(
        &self,
        request: &R,
        verb: &str,
        args: ChangeArgs,
    ) -> Result<(), Failure> {
        if args.which.id.is_some() {
            return Err(Failure::here(
                "an id belongs to one partition; use --id with --partition",
            ));
        }
        let selection = args.selection();
        let apply = async |session: Session| session.apply(request, selection.clone()).await;
        let counts = self.visit(Some(&selection.name), apply).await?;
        print_count(
            verb,
            counts.iter().map(|(_, count)| count).sum(),
            self.output,
        )
    }
}

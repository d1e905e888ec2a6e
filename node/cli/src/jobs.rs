//! `flower timers` and `flower queues`.

mod all_partitions;
pub(super) mod hold;

use clap::{Args, Subcommand};
use flower_api::{
    admin::Endpoint,
    jobs::{Changed, Filter, Job, Kind, MAX_PAGE, Page, Selection, Summary},
    request::Request,
    requests,
};

use crate::{
    Failure, Output, PartitionTarget, admin_client::AdminClient, print, progress::with_spinner,
};

const SUMMARY_COLUMNS: [&str; 6] = ["NAME", "KIND", "NEXT DUE", "OVERDUE", "PENDING", "FAILED"];
const JOB_COLUMNS: [&str; 7] = [
    "ID",
    "KEY",
    "STATE",
    "DUE",
    "ATTEMPTS",
    "PAYLOAD",
    "LAST ERROR",
];

#[derive(Debug, Args)]
#[command(mut_args = |arg: clap::Arg| arg.global(true))]
pub(super) struct JobsArgs {
    #[command(subcommand)]
    action: Option<Action>,
    /// Apply to every partition instead of one.
    #[arg(long)]
    all_partitions: bool,
    #[command(flatten)]
    at: PartitionTarget,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the jobs of one timer or queue, oldest first.
    List(ListArgs),
    /// Delete jobs.
    Cancel(ChangeArgs),
    /// Make jobs due now and reset their attempts. This ends any lease on them.
    Retry(ChangeArgs),
}

#[derive(Debug, Clone, Args)]
struct ListArgs {
    /// The declared name; without it, show a summary of all declarations.
    name: Option<String>,
    /// Only jobs that have used all their attempts.
    #[arg(long, requires = "name")]
    failed: bool,
    /// Only the job with this key.
    #[arg(long, requires = "name", conflicts_with = "failed")]
    key: Option<String>,
    /// Start after this id.
    #[arg(long, requires = "name", value_name = "ID")]
    after: Option<String>,
    /// Show at most this many jobs, up to 1000.
    #[arg(long, requires = "name", default_value_t = 50, value_parser = clap::value_parser!(u64).range(1..=MAX_PAGE))]
    limit: u64,
}

#[derive(Debug, Clone, Args)]
struct ChangeArgs {
    /// The declared name.
    name: String,
    #[command(flatten)]
    which: JobSelector,
}

#[derive(Debug, Clone, Args)]
#[group(required = true, multiple = false)]
struct JobSelector {
    /// The job with this id.
    #[arg(long)]
    id: Option<String>,
    /// The job with this key.
    #[arg(long)]
    key: Option<String>,
    /// Every job that has used all its attempts.
    #[arg(long)]
    failed: bool,
    /// Every job.
    #[arg(long)]
    all: bool,
}

fn filter(id: Option<String>, key: Option<String>, failed: bool) -> Filter {
    let many = if failed { Filter::Failed } else { Filter::All };
    id.map(Filter::Id).or(key.map(Filter::Key)).unwrap_or(many)
}

/// Runs a command for `kind`. Timers include cron schedules.
pub(super) async fn jobs(kind: Kind, args: JobsArgs, output: Output) -> Result<(), Failure> {
    let (client, at) = args.at.client()?;
    if args.all_partitions {
        if let Some(partition) = args.at.chosen() {
            let why = format!(
                "--all-partitions contradicts --partition or FLOWER_PARTITION, which is {partition}"
            );
            return Err(Failure::here(why));
        }
        return all_partitions::run(kind, args.action, (&client, &at), output).await;
    }
    let session =
        with_spinner("querying the node", Session::open(client, at, kind, output)).await?;
    match args.action {
        None => session.summarize(),
        Some(Action::List(args)) => session.list(args).await,
        Some(Action::Cancel(args)) => {
            session
                .change(&requests::CancelJobs, "Cancelled", args)
                .await
        }
        Some(Action::Retry(args)) => {
            session
                .change(&requests::RetryJobs, "Rescheduled", args)
                .await
        }
    }
}

struct Session {
    client: AdminClient,
    at: Endpoint,
    kind: Kind,
    declared: Vec<Summary>,
    output: Output,
}

impl Session {
    async fn open(
        client: AdminClient,
        at: Endpoint,
        kind: Kind,
        output: Output,
    ) -> Result<Self, Failure> {
        let mut declared = requests::SummarizeJobs.send(&client, &at, &()).await?;
        declared.retain(|one| (one.declaration.kind == Kind::Queue) == (kind == Kind::Queue));
        Ok(Self {
            client,
            at,
            kind,
            declared,
            output,
        })
    }

    fn has(&self, name: &str) -> bool {
        self.declared.iter().any(|one| one.name == name)
    }

    /// Sends a command for each page of a selection, and returns the number of jobs affected.
    async fn apply<R: Request<Body = Selection, Response = Changed>>(
        &self,
        request: &R,
        mut selection: Selection,
    ) -> Result<u64, Failure> {
        let mut count = 0;
        loop {
            let changed: Changed = self.post(request, &selection).await?;
            count += changed.count;
            selection.after = changed.next;
            if selection.after.is_none() {
                return Ok(count);
            }
        }
    }

    async fn post<R: Request<Body = Selection>>(
        &self,
        request: &R,
        selection: &Selection,
    ) -> Result<R::Response, Failure> {
        let (kind, name) = (self.kind, &selection.name);
        if !self.has(name) {
            let why =
                format!("the application has no {kind} '{name}'; `flower {kind}s` lists them");
            return Err(Failure::refused(why));
        }
        Ok(request.send(&self.client, &self.at, selection).await?)
    }

    fn summarize(&self) -> Result<(), Failure> {
        match self.output {
            Output::Json => return print::json(&self.declared),
            _ if self.declared.is_empty() => {
                print::line(format!("No {}s are declared.", self.kind))
            }
            _ => {
                print::line(print::table(
                    &SUMMARY_COLUMNS,
                    self.declared.iter().map(summary_row).collect(),
                    3,
                ));
            }
        }
        Ok(())
    }

    async fn list(&self, args: ListArgs) -> Result<(), Failure> {
        let Some(name) = args.name else {
            return self.summarize();
        };
        let selection = Selection {
            name,
            filter: filter(None, args.key, args.failed),
            after: args.after,
            limit: Some(args.limit),
        };
        let page: Page = with_spinner(
            "querying the node",
            self.post(&requests::ListJobs, &selection),
        )
        .await?;
        if self.output == Output::Json {
            return print::json(&page);
        }
        let head = JOB_COLUMNS;
        print::line(print::table(
            &head,
            page.jobs.iter().map(job_row).collect(),
            head.len(),
        ));
        if let Some(next) = page.next {
            print::line(format!("There are more; continue with --after {next}"));
        }
        Ok(())
    }

    async fn change<R: Request<Body = Selection, Response = Changed>>(
        &self,
        request: &R,
        verb: &str,
        args: ChangeArgs,
    ) -> Result<(), Failure> {
        let selection = args.selection();
        let count = with_spinner("updating jobs", self.apply(request, selection.clone())).await?;
        if let (0, Filter::Id(which) | Filter::Key(which)) = (count, &selection.filter) {
            let name = &selection.name;
            return Err(Failure::refused(format!(
                "{name} has no job '{which}'; it may have finished"
            )));
        }
        print_count(verb, count, self.output)
    }
}

impl ChangeArgs {
    fn selection(self) -> Selection {
        Selection {
            name: self.name,
            filter: filter(self.which.id, self.which.key, self.which.failed),
            after: None,
            limit: None,
        }
    }
}

fn print_count(verb: &str, count: u64, output: Output) -> Result<(), Failure> {
    match output {
        Output::Json => return print::json(&serde_json::json!({ "count": count })),
        Output::Text if count == 1 => print::line(format!("{verb} 1 job.")),
        Output::Text => print::line(format!("{verb} {count} jobs.")),
    }
    Ok(())
}

fn summary_row(summary: &Summary) -> Vec<String> {
    let declaration = &summary.declaration;
    let zone = declaration.time_zone.as_deref().unwrap_or("UTC");
    vec![
        summary.name.clone(),
        match &declaration.schedule {
            Some(schedule) => format!("cron {schedule} ({zone})"),
            None => declaration.kind.to_string(),
        },
        time(summary.next_due_at),
        format!("{} s", summary.overdue_ms / 1_000),
        summary.pending.to_string(),
        summary.failed.to_string(),
    ]
}

fn job_row(job: &Job) -> Vec<String> {
    let now = jiff::Timestamp::now().as_millisecond() as u64;
    let state = match job.due_at {
        None => "failed",
        Some(at) if at <= now => "due",
        Some(_) if job.token.is_some() => "leased",
        Some(_) => "waiting",
    };
    vec![
        brief(Some(&job.id)),
        brief(job.key.as_deref()),
        state.to_owned(),
        time(job.due_at),
        job.attempts.to_string(),
        brief(job.payload.as_ref().map(ToString::to_string).as_deref()),
        brief(job.error.as_deref()),
    ]
}

fn time(ms: Option<u64>) -> String {
    let time = ms.and_then(|ms| jiff::Timestamp::from_millisecond(ms as i64).ok());
    time.map_or_else(|| "-".to_owned(), |time| format!("{time:.0}"))
}

/// The start of the first line.
fn brief(text: Option<&str>) -> String {
    match text.and_then(|text| text.lines().next()).unwrap_or("-") {
        line if line.chars().count() > 60 => format!("{line:.59}…"),
        line => line.to_owned(),
    }
}

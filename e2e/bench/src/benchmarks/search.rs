//! Text search in a small and a large table, beside PostgreSQL's full-text search.

mod corpus;

use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::json;

use crate::host::usage;
use crate::http::{Http, Protocol, Route};
use crate::load::Latencies;
use crate::options::Options;
use crate::report::summary::{Comparison, Summary};
use crate::report::{Measurement, Metric, Samples, Values, find, number, targets::Check};
use crate::systems::{Group, System, flower, postgres};
use corpus::{Corpus, Kind, Search};

const APPLICATION: &str = include_str!("../../apps/search.js");
const ROWS_PER_WRITE: usize = 500;

/// The table is unlogged because its load is not measured.
const SCHEMA: &str = "CREATE UNLOGGED TABLE posts (n int PRIMARY KEY, body text NOT NULL, \
    words tsvector GENERATED ALWAYS AS (to_tsvector('simple', body)) STORED)";
const ADD: &str = "INSERT INTO posts (n, body) SELECT $1::int + place - 1, body \
    FROM unnest(string_to_array($2::text, ',')) WITH ORDINALITY AS given (body, place)";
const TOP: &str = "SELECT coalesce(json_agg(n), '[]') FROM (SELECT n FROM posts \
    WHERE words @@ $1::tsquery ORDER BY ts_rank(words, $1::tsquery) DESC LIMIT 20) best";

/// Times one client's searches, on each size and system in turn.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let corpora = options
        .size([10_000, 1_000_000], [2_000, 20_000])
        .map(Corpus::new);
    let mut databases = Vec::new();
    for corpus in &corpora {
        for system in [System::Flower, System::Postgres] {
            if !options.systems.contains(&system) {
                continue;
            }
            let start = Instant::now();
            let group = match system {
                System::Flower => load_flower(options, corpus).await?,
                _ => load_postgres(options, corpus).await?,
            };
            let (rows, seconds) = (corpus.0.len(), start.elapsed().as_secs());
            eprintln!("  loaded {rows} rows into {} in {seconds} s", system.name());
            databases.push((corpus, group));
        }
    }
    usage::settle().await;
    for kind in Kind::ALL {
        let mut sides = Vec::new();
        for (corpus, group) in &databases {
            let (mut client, searches) = (Client::connect(group).await?, corpus.searches(kind));
            client.measure(corpus, &searches, Duration::ZERO).await?;
            sides.push((*corpus, group.system, client, searches));
        }
        for _ in 0..options.rounds() {
            for (corpus, system, client, searches) in &mut sides {
                let turn = options.duration() / 10;
                let values = client.measure(corpus, searches, turn).await?;
                let case = format!("{}, {} rows", kind.name(), number(corpus.0.len() as f64));
                samples.add(&case, system.name(), values);
            }
        }
    }
    Ok(())
}

async fn load_flower(options: &Options, corpus: &Corpus) -> Result<Group> {
    let mut setup = flower::Setup::new(options, APPLICATION)?;
    setup.nodes = 1;
    let group = setup.start().await?;
    let mut session = flower::Session::open(&group).await?;
    for (index, texts) in corpus.0.chunks(ROWS_PER_WRITE).enumerate() {
        let args = json!({ "from": index * ROWS_PER_WRITE, "texts": texts });
        session.mutate("add", args).await?;
    }
    flower::admin::checkpoint(group.admin_ports[0]).await?;
    Ok(group)
}

async fn load_postgres(options: &Options, corpus: &Corpus) -> Result<Group> {
    let group = postgres::start(options).await?;
    let port = group.ports[0];
    postgres::Session::open(port).await?.query(SCHEMA).await?;
    let mut session = postgres::Session::with_statements(port, &[("add", ADD)]).await?;
    for (index, texts) in corpus.0.chunks(ROWS_PER_WRITE).enumerate() {
        let (from, texts) = ((index * ROWS_PER_WRITE).to_string(), texts.join(","));
        session
            .execute("add", &[from.as_str(), texts.as_str()])
            .await?;
    }
    for sql in [
        "CREATE INDEX ON posts USING gin (words)",
        "VACUUM ANALYZE posts",
        "CHECKPOINT",
    ] {
        session.query(sql).await?;
    }
    Ok(group)
}

enum Client {
    Flower(Http, Box<Route>),
    Postgres(postgres::Session),
}

impl Client {
    async fn connect(group: &Group) -> Result<Self> {
        let port = group.ports[0];
        if group.system == System::Postgres {
            let session = postgres::Session::with_statements(port, &[("top", TOP)]).await?;
            return Ok(Self::Postgres(session));
        }
        let route = flower::DEFAULT.query("top", "local");
        let http = Http::connect(port, Protocol::Http1).await?;
        Ok(Self::Flower(http, Box::new(route)))
    }

    /// The numbers of the best rows.
    async fn top(&mut self, search: &Search) -> Result<Vec<usize>> {
        let body = match self {
            Self::Flower(http, route) => {
                let args = json!({ "text": search.text(), "nonce": rand::random::<u32>() });
                http.send(route, None, args.to_string().into()).await?
            }
            Self::Postgres(session) => {
                let tsquery = search.tsquery();
                session.execute("top", &[tsquery.as_str()]).await?
            }
        };
        Ok(serde_json::from_slice(&body)?)
    }

    /// Runs all searches, at least once and for at least `duration`, and checks each result.
    async fn measure(
        &mut self,
        corpus: &Corpus,
        searches: &[Search],
        duration: Duration,
    ) -> Result<Values> {
        let (mut latencies, end) = (Latencies::default(), Instant::now() + duration);
        loop {
            for search in searches {
                let start = Instant::now();
                let found = self.top(search).await?;
                latencies.record(start.elapsed());
                corpus.check(search, &found)?;
            }
            if Instant::now() >= end {
                return Ok(latencies.values());
            }
        }
    }
}

/// A rare word should cost at most twice as much in the large table, and no search more than PostgreSQL's.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let flower = || all.iter().filter(|measured| measured.is_of(System::Flower));
    let mut rare = flower().filter(|measured| measured.case.starts_with(Kind::Rare.name()));
    let mut next_time = || rare.next().and_then(|found| found.get(Metric::P50Ms));
    let (small, large) = (next_time(), next_time());
    let growth = Check::at_most("Time for a rare word", large, 2.0).times("the small table", small);
    let compare = |measured: &Measurement| {
        let title = format!("Time for {}", measured.case);
        let peer = find(all, &measured.case, System::Postgres, Metric::P50Ms);
        let check = Check::at_most(&title, measured.get(Metric::P50Ms), 1.0);
        check.times("PostgreSQL", peer)
    };
    std::iter::once(growth)
        .chain(flower().map(compare))
        .collect()
}

/// The figures for the performance page.
pub fn summary(all: &[Measurement]) -> Summary {
    let systems = [System::Flower, System::Postgres];
    let names = systems.map(System::name);
    let mut table = Comparison::new(&names[..1], &names[1..]);
    for Measurement { case, .. } in all.iter().filter(|measured| measured.is_of(System::Flower)) {
        let values = systems.map(|system| find(all, case, system, Metric::P50Ms));
        table.push(&format!("Search p50, {case}, ms"), Metric::P50Ms, &values);
    }
    table.summary()
}

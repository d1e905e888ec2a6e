//! A PostgreSQL connection with one round trip per call.

use anyhow::{Result, anyhow, ensure};
use bytes::{Bytes, BytesMut};
use postgres_protocol::IsNull;
use postgres_protocol::message::{backend, frontend};

use crate::http::socket::Socket;
use crate::workload::{Call, Operation};

const PUT: &str = "INSERT INTO kv VALUES ($1, $2) ON CONFLICT (k) DO UPDATE SET v = excluded.v";
const GET: &str = "SELECT v FROM kv WHERE k = $1";

/// A connection to one backend.
pub struct Session(Socket);

impl Session {
    /// Connects with trust authentication.
    pub async fn open(port: u16) -> Result<Self> {
        let mut session = Self(Socket::connect(port).await?);
        let parameters = [("user", "bench"), ("database", "postgres")];
        frontend::startup_message(parameters, &mut session.0.output)?;
        session.exchange().await?;
        Ok(session)
    }

    /// Connects and prepares the statements for [`Self::call`].
    pub async fn prepared(port: u16) -> Result<Self> {
        Self::with_statements(port, &[("put", PUT), ("get", GET)]).await
    }

    /// Connects and prepares named statements.
    pub async fn with_statements(port: u16, statements: &[(&str, &str)]) -> Result<Self> {
        let mut session = Self::open(port).await?;
        for (name, sql) in statements {
            frontend::parse(name, sql, [], &mut session.0.output)?;
        }
        frontend::sync(&mut session.0.output);
        session.exchange().await?;
        Ok(session)
    }

    /// Runs a statement that returns at most one value.
    pub async fn query(&mut self, sql: &str) -> Result<String> {
        frontend::query(sql, &mut self.0.output)?;
        Ok(String::from_utf8(self.exchange().await?.into())?)
    }

    /// Makes a call and checks the response.
    pub async fn call(&mut self, call: &Call) -> Result<()> {
        if call.operation != Operation::Write {
            return call.check(&self.execute("get", &[&call.key]).await?);
        }
        let tag = self.execute("put", &[&call.key, &call.value]).await?;
        ensure!(tag == "INSERT 0 1\0", "the upsert returned {tag:?}");
        Ok(())
    }

    /// Runs a prepared statement.
    pub async fn execute(&mut self, statement: &str, values: &[&str]) -> Result<Bytes> {
        let output = &mut self.0.output;
        let encode = |value: &&str, buffer: &mut BytesMut| {
            buffer.extend_from_slice(value.as_bytes());
            Ok(IsNull::No)
        };
        frontend::bind("", statement, [], values, encode, [], output)
            .map_err(|_| anyhow!("cannot encode the parameters"))?;
        frontend::execute("", 0, output)?;
        frontend::sync(output);
        self.exchange().await
    }

    /// Sends the queued messages. Returns the single value of the result, or else the command tag.
    async fn exchange(&mut self) -> Result<Bytes> {
        self.0.flush().await?;
        let mut result = None;
        loop {
            let Some(header) = backend::Header::parse(&self.0.input)? else {
                self.0.fill().await?;
                continue;
            };
            let body = self.0.take(1 + header.len() as usize).await?.slice(5..);
            match header.tag() {
                // The column count and the value's length precede the value.
                backend::DATA_ROW_TAG => result = Some(Ok(body.slice(6..))),
                backend::COMMAND_COMPLETE_TAG => result = result.or(Some(Ok(body))),
                backend::ERROR_RESPONSE_TAG => {
                    let fields = String::from_utf8_lossy(&body).replace('\0', " ");
                    ensure!(
                        !body.starts_with(b"SFATAL"),
                        "PostgreSQL closed the session: {fields}"
                    );
                    result = Some(Err(anyhow!("PostgreSQL returned an error: {fields}")));
                }
                backend::READY_FOR_QUERY_TAG => return result.unwrap_or(Ok(Bytes::new())),
                _ => {}
            }
        }
    }
}

//! A client for watches.

use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use http_body_util::{BodyExt, Full};
use serde_json::{Value, json};

use super::{Http, HttpResponse, PATIENCE};

/// A frame of a watch.
#[derive(Debug, Clone)]
pub struct Event {
    pub name: String,
    pub id: Option<u64>,
    pub data: Value,
}

/// An open watch.
pub struct Watch {
    body: hyper::body::Incoming,
    read: String,
    pub headers: HeaderMap,
}

impl Watch {
    /// The next frame, or `None` if the stream ends or the connection breaks.
    pub async fn next(&mut self) -> Option<Event> {
        loop {
            if let Some((frame, rest)) = self.read.split_once("\n\n") {
                let frame = parse(frame);
                self.read = rest.to_owned();
                match frame {
                    Some(frame) => return Some(frame),
                    None => continue,
                }
            }
            let next = tokio::time::timeout(PATIENCE, self.body.frame());
            let bytes = next
                .await
                .expect("a frame in time")?
                .ok()?
                .into_data()
                .ok()?;
            self.read += std::str::from_utf8(&bytes).expect("UTF-8 at chunks of the tests");
        }
    }

    /// Skips to the next frame with this name.
    pub async fn find(&mut self, name: &str) -> Event {
        loop {
            match self.next().await {
                Some(event) if event.name == name => return event,
                Some(_) => {}
                None => panic!("the stream ended before '{name}'"),
            }
        }
    }

    /// The next frame that is not a heartbeat.
    pub async fn next_update(&mut self) -> Event {
        loop {
            match self.next().await {
                Some(event) if event.name == "same" => {}
                Some(event) => return event,
                None => panic!("the stream ended"),
            }
        }
    }
}

/// Parses a frame. Returns `None` for a comment.
fn parse(frame: &str) -> Option<Event> {
    let field = |name: &str| {
        let mut lines = frame.lines();
        lines.find_map(|line| line.strip_prefix(name).map(str::to_owned))
    };
    Some(Event {
        name: field("event: ")?,
        id: field("id: ").map(|id| id.parse().unwrap()),
        data: serde_json::from_str(&field("data: ")?).unwrap(),
    })
}

impl Http {
    /// Opens a watch, or returns the error response.
    pub async fn try_watch(
        &self,
        headers: &[(&str, &str)],
        body: &str,
    ) -> Result<Watch, HttpResponse> {
        let url = format!("http://{}/v1/p/_/watch", self.calls);
        let request = self.request(Method::POST, url, headers);
        let request = request.body(Full::new(body.to_owned().into())).unwrap();
        let Ok(response) = self.client.request(request).await else {
            return Err(HttpResponse {
                status: StatusCode::BAD_GATEWAY,
                headers: HeaderMap::new(),
                body: Bytes::new(),
            });
        };
        let (head, body) = response.into_parts();
        if head.status == StatusCode::OK {
            return Ok(Watch {
                body,
                read: String::new(),
                headers: head.headers,
            });
        }
        let body = body.collect().await;
        Err(HttpResponse {
            status: head.status,
            headers: head.headers,
            body: body.map_or_else(|_| Bytes::new(), |body| body.to_bytes()),
        })
    }

    pub async fn watch(&self, queries: Value) -> Watch {
        let body = json!({ "queries": queries }).to_string();
        match self.try_watch(&[], &body).await {
            Ok(watch) => watch,
            Err(got) => panic!("{}", String::from_utf8_lossy(&got.body)),
        }
    }

    pub async fn change_watch(&self, id: &str, change: Value) -> HttpResponse {
        let path = format!("/v1/p/_/watch/{id}");
        self.send(self.calls, Method::PATCH, &path, &[], change.to_string())
            .await
    }

    /// A metric's value.
    pub async fn metric(&self, name: &str) -> u64 {
        let got = self.admin_get("/metrics").await;
        let text = String::from_utf8(got.body.to_vec()).unwrap();
        let line = text.lines().find_map(|line| line.strip_prefix(name));
        let value = line.and_then(|rest| rest.trim().parse::<f64>().ok());
        value.unwrap_or_else(|| panic!("{name} in {text}")) as u64
    }
}

//! An in-memory API server, as a tower service, with only the features that the operator uses. A
//! no-op write keeps the resourceVersion, a spec change increments the generation, the status is a
//! subresource, and every request is logged.
//!
//! JSON goes through the `FromStr` and `Display` of `Value`, which are compiled with serde_json and
//! so optimized. Its generic functions would be compiled with these tests, which are not.

use std::{
    collections::{BTreeMap, VecDeque},
    convert::Infallible,
    sync::Arc,
};

use futures::{StreamExt, channel::mpsc};
use http::{Request, Response};
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::{Bytes, Frame};
use kube::{Client, client::Body};
use parking_lot::Mutex;
use serde_json::{Map, Value, json};
use tower::service_fn;

use super::policy::Change;

/// An object's path below `/api/` or `/apis/`, such as
/// `apps/v1/namespaces/shop/statefulsets/db-g0`.
type Key = String;

/// A status code and a JSON body.
type Reply = (u16, String);

/// A pseudo status code: the request is accepted but never answered.
pub const NEVER: u16 = 0;

/// A logged request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggedRequest {
    pub method: String,
    pub path: String,
}

/// The stored objects.
#[derive(Debug, Default)]
pub struct State {
    /// By path.
    pub objects: BTreeMap<Key, Value>,
    /// Requests since the last `take_log`.
    pub log: Vec<LoggedRequest>,
    /// API groups whose CRDs exist.
    pub groups: Vec<String>,
    /// One-time injected failures: part of a path, method, and status code or `NEVER`.
    pub failures: VecDeque<(String, String, u16)>,
    /// Admission error returned for dry runs.
    pub rejection: Option<String>,
    /// The message and the cause with which every resize of a pod is refused.
    pub resize_refusal: Option<(&'static str, &'static str)>,
    /// The namespace is being deleted.
    pub terminating: bool,
    /// The most objects that one list has returned.
    pub largest_page: usize,
    /// Rejects every expansion of a claim.
    pub storage_quota_exceeded: bool,
    /// The admission policy for `spec.deletionProtection` is installed.
    pub deletion_policy: bool,
    watches: Vec<Watch>,
    version: u64,
    uid: u64,
}

/// An open watch on a resource in all namespaces, with its label selector.
#[derive(Debug)]
struct Watch {
    plural: String,
    labels: Vec<(String, String)>,
    events: mpsc::UnboundedSender<Value>,
}

/// A shared handle to the server.
#[derive(Clone, Default)]
pub struct ApiServer(pub Arc<Mutex<State>>);

impl ApiServer {
    /// A client connected to this server.
    pub fn client(&self) -> Client {
        let state = Arc::clone(&self.0);
        let service = service_fn(move |request: Request<Body>| {
            let state = Arc::clone(&state);
            async move {
                let (parts, body) = request.into_parts();
                let bytes = body
                    .collect()
                    .await
                    .map(|all| all.to_bytes())
                    .unwrap_or_default();
                let sent = std::str::from_utf8(&bytes)
                    .ok()
                    .and_then(|text| text.parse().ok());
                let sent = sent.unwrap_or(Value::Null);
                let query = parts.uri.query().unwrap_or_default();
                let (code, body) = if query.contains("watch=true") {
                    (200, state.lock().watch(parts.uri.path(), query))
                } else {
                    let (code, text) = state.lock().serve(&parts, sent);
                    if code == NEVER {
                        std::future::pending::<()>().await;
                    }
                    (code, Full::new(Bytes::from(text)).boxed_unsync())
                };
                let response = Response::builder()
                    .status(code)
                    .header("content-type", "application/json")
                    .body(body)
                    .expect("a response");
                Ok::<_, Infallible>(response)
            }
        });
        Client::new(service, "shop")
    }
    /// Requests since the last call.
    pub fn take_log(&self) -> Vec<LoggedRequest> {
        std::mem::take(&mut self.0.lock().log)
    }
    /// Stores an object on behalf of another client.
    pub fn put(&self, key: &str, object: Value) {
        self.0.lock().store(key, object);
    }
    pub fn get(&self, key: &str) -> Option<Value> {
        self.0.lock().objects.get(key).cloned()
    }
    /// Reads from an object without copying all of it.
    pub fn read<T>(&self, key: &str, read: impl FnOnce(&Value) -> T) -> Option<T> {
        self.0.lock().objects.get(key).map(read)
    }
    pub fn contains(&self, key: &str) -> bool {
        self.0.lock().objects.contains_key(key)
    }
    pub fn uid(&self, key: &str) -> Option<String> {
        self.read(key, |object| {
            object["metadata"]["uid"].as_str().map(str::to_owned)
        })?
    }
}

fn failure(code: u16, reason: &str, message: &str) -> Reply {
    (code, failure_status(code, reason, message).to_string())
}

fn failure_status(code: u16, reason: &str, message: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Status", "status": "Failure",
        "code": code, "reason": reason, "message": message, "metadata": {},
    })
}

impl State {
    /// The objects whose keys start with `prefix`.
    pub fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a Key, &'a Value)> {
        let rest = self.objects.range(prefix.to_owned()..);
        rest.take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// Streams all later changes to the collection, which the client has already listed.
    fn watch(&mut self, path: &str, query: &str) -> UnsyncBoxBody<Bytes, Infallible> {
        self.log.push(LoggedRequest {
            method: "WATCH".to_owned(),
            path: path.to_owned(),
        });
        let (events, received) = mpsc::unbounded();
        self.watches.push(Watch {
            plural: path.rsplit('/').next().unwrap_or_default().to_owned(),
            labels: selector(query),
            events,
        });
        let frames = received.map(|event: Value| {
            let mut line = event.to_string();
            line.push('\n');
            Ok(Frame::data(Bytes::from(line)))
        });
        StreamBody::new(frames).boxed_unsync()
    }

    fn notify(&mut self, key: &str, kind: &str, object: &Value) {
        let plural = key.rsplit('/').nth(1).unwrap_or_default();
        self.watches.retain(|watch| {
            let wanted = watch.plural == plural
                && watch.labels.iter().all(|(label, value)| {
                    object["metadata"]["labels"][label].as_str() == Some(value)
                });
            let event = || json!({ "type": kind, "object": object });
            !watch.events.is_closed() && (!wanted || watch.events.unbounded_send(event()).is_ok())
        });
    }

    fn serve(&mut self, parts: &http::request::Parts, sent: Value) -> Reply {
        let method = parts.method.to_string();
        let path = parts.uri.path().to_owned();
        self.log.push(LoggedRequest {
            method: method.clone(),
            path: path.clone(),
        });
        let planned = self
            .failures
            .iter()
            .position(|(part, how, _)| path.contains(part) && *how == method);
        if let Some((_, _, code)) = planned.and_then(|at| self.failures.remove(at)) {
            return failure(code, "Injected", "injected by the test");
        }
        let key = path
            .trim_start_matches("/apis/")
            .trim_start_matches("/api/")
            .to_owned();
        // `/apis/group/version`: discovery.
        if path.starts_with("/apis/") && key.split('/').count() == 2 {
            return self.discovery(&key);
        }
        match method.as_str() {
            "GET" if !is_object(&key) => self.list(&key, parts.uri.query().unwrap_or_default()),
            "GET" => self.objects.get(&key).map_or_else(
                || failure(404, "NotFound", &key),
                |object| (200, object.to_string()),
            ),
            "POST" if key.ends_with("/eviction") => {
                let (code, response) = self.delete(key.trim_end_matches("/eviction"), &sent);
                let done = json!({ "apiVersion": "v1", "kind": "Status", "status": "Success", "metadata": {} });
                (
                    code,
                    if code == 200 {
                        done.to_string()
                    } else {
                        response
                    },
                )
            }
            "POST"
                if parts
                    .uri
                    .query()
                    .is_some_and(|query| query.contains("dryRun=All")) =>
            {
                match &self.rejection {
                    _ if self.terminating => {
                        let mut status = failure_status(403, "Forbidden", "it is being terminated");
                        status["details"] =
                            json!({ "causes": [{ "reason": "NamespaceTerminating" }] });
                        (403, status.to_string())
                    }
                    Some(why) => failure(403, "Forbidden", why),
                    None => (201, sent.to_string()),
                }
            }
            "POST" => self.create(&key, sent),
            "PUT" => self.replace(&key, sent),
            "PATCH" if key.ends_with("/resize") => {
                self.resize(key.trim_end_matches("/resize"), &sent)
            }
            "PATCH" => self.patch(&key, parts, &sent),
            "DELETE" => self.delete(&key, &sent),
            other => failure(405, "MethodNotAllowed", other),
        }
    }

    fn resize(&mut self, key: &str, sent: &Value) -> Reply {
        let Some(mut pod) = self.objects.get(key).cloned() else {
            return failure(404, "NotFound", key);
        };
        if let Some((message, cause)) = self.resize_refusal {
            let mut status = failure_status(403, "Forbidden", message);
            status["details"] = json!({ "causes": [{ "reason": cause }] });
            return (403, status.to_string());
        }
        merge(
            &mut pod["spec"]["containers"][0],
            &sent["spec"]["containers"][0],
        );
        (200, self.store(key, pod).to_string())
    }

    fn discovery(&self, key: &str) -> Reply {
        if !self.groups.iter().any(|group| group == key) {
            return failure(404, "NotFound", key);
        }
        let list = json!({
            "kind": "APIResourceList", "apiVersion": "v1", "groupVersion": key,
            "resources": [{
                "name": "podmonitors", "singularName": "", "namespaced": true,
                "kind": "PodMonitor", "verbs": ["get"],
            }],
        });
        (200, list.to_string())
    }

    fn list(&mut self, key: &str, query: &str) -> Reply {
        let wanted = selector(query);
        let named = selector_terms(query, "fieldSelector");
        // `apps/v1/statefulsets` is the collection in all namespaces.
        let (group, plural) = key.rsplit_once('/').unwrap_or(("", key));
        let everywhere = format!("{group}/namespaces/");
        let of_plural = format!("/{plural}");
        let prefix = if key.contains("/namespaces/") {
            key
        } else {
            group
        };
        let items: Vec<&Value> = self
            .below(prefix)
            .filter(|(at, _)| {
                let (collection, _) = at.rsplit_once('/').unwrap_or_default();
                let anywhere = at.starts_with(&everywhere) && collection.ends_with(&of_plural);
                collection == key || anywhere
            })
            .map(|(_, object)| object)
            .filter(|object| {
                wanted.iter().all(|(label, value)| {
                    object["metadata"]["labels"][label].as_str() == Some(value)
                }) && named.iter().all(|(field, value)| match field.as_str() {
                    "metadata.name" => object["metadata"]["name"].as_str() == Some(value),
                    "spec.partitionName" => object["spec"]["partitionName"] == *value,
                    "spec.unschedulable" => object["spec"]["unschedulable"] == (value == "true"),
                    _ => panic!("unknown field {field}"),
                })
            })
            .collect();
        let number = |name: &str| {
            let found = form(query).into_iter().find(|(key, _)| key == name);
            found?.1.parse::<usize>().ok()
        };
        let start = number("continue").unwrap_or(0).min(items.len());
        let end = number("limit").map_or(items.len(), |limit| items.len().min(start + limit));
        let next = (end < items.len()).then(|| end.to_string());
        let metadata = json!({ "resourceVersion": self.version.to_string(), "continue": next });
        let page: Vec<String> = items[start..end].iter().map(ToString::to_string).collect();
        self.largest_page = self.largest_page.max(page.len());
        let list = format!(
            r#"{{"kind":"List","apiVersion":"v1","metadata":{metadata},"items":[{}]}}"#,
            page.join(",")
        );
        (200, list)
    }

    fn create(&mut self, key: &str, object: Value) -> Reply {
        let name = object["metadata"]["name"]
            .as_str()
            .unwrap_or("generated")
            .to_owned();
        let key = format!("{key}/{name}");
        if self.objects.contains_key(&key) {
            return failure(409, "AlreadyExists", &key);
        }
        (201, self.store(&key, object).to_string())
    }

    /// Stores an object. A new one gets a uid, a generation and a creation time, and a changed one
    /// gets a new version.
    pub fn store(&mut self, key: &str, mut object: Value) -> &Value {
        let before = self.objects.get(key);
        let metadata = object["metadata"].as_object_mut().expect("metadata");
        match before {
            None => {
                self.uid += 1;
                let uid = json!(format!("uid-{}", self.uid));
                metadata.entry("uid").or_insert(uid);
                metadata.entry("generation").or_insert(json!(1));
                metadata
                    .entry("creationTimestamp")
                    .or_insert(json!("2026-01-02T03:04:06Z"));
            }
            Some(before) => {
                for field in ["uid", "creationTimestamp", "generation", "resourceVersion"] {
                    if let Some(kept) = before["metadata"].get(field) {
                        metadata.insert(field.to_owned(), kept.clone());
                    }
                }
            }
        }
        if before == Some(&object) {
            return &self.objects[key];
        }
        self.version += 1;
        object["metadata"]["resourceVersion"] = json!(self.version.to_string());
        if let Some(before) = before
            && before.get("spec") != object.get("spec")
        {
            let generation = before["metadata"]["generation"].as_i64().unwrap_or(1) + 1;
            object["metadata"]["generation"] = json!(generation);
        }
        let kind = if before.is_some() {
            "MODIFIED"
        } else {
            "ADDED"
        };
        self.notify(key, kind, &object);
        self.objects.insert(key.to_owned(), object);
        &self.objects[key]
    }

    /// Removes an object at once.
    pub fn remove(&mut self, key: &str) {
        if let Some(object) = self.objects.remove(key) {
            self.version += 1;
            self.notify(key, "DELETED", &object);
        }
    }

    fn replace(&mut self, key: &str, sent: Value) -> Reply {
        let Some(base) = key.strip_suffix("/status") else {
            return failure(405, "MethodNotAllowed", "only the status is replaced");
        };
        let Some(mut object) = self.objects.get(base).cloned() else {
            return failure(404, "NotFound", base);
        };
        let seen = &sent["metadata"]["resourceVersion"];
        if !seen.is_null() && *seen != object["metadata"]["resourceVersion"] {
            return failure(409, "Conflict", "the object has been modified");
        }
        object["status"] = sent["status"].clone();
        (200, self.store(base, object).to_string())
    }

    fn patch(&mut self, key: &str, parts: &http::request::Parts, sent: &Value) -> Reply {
        let kind = parts
            .headers
            .get("content-type")
            .and_then(|one| one.to_str().ok());
        let apply = kind == Some("application/apply-patch+yaml");
        let before = self.objects.get(key).cloned();
        let mut object = match (before, apply) {
            (Some(before), _) => before,
            (None, true) => json!({ "metadata": {} }),
            (None, false) => return failure(404, "NotFound", key),
        };
        let uid = &sent["metadata"]["uid"];
        if !uid.is_null() && *uid != object["metadata"]["uid"] {
            return failure(409, "Conflict", "another object of this name");
        }
        let seen = &sent["metadata"]["resourceVersion"];
        if !seen.is_null() && *seen != object["metadata"]["resourceVersion"] {
            return failure(409, "Conflict", "the object has been modified");
        }
        let templates = "/spec/volumeClaimTemplates";
        if object
            .pointer(templates)
            .is_some_and(|old| apply && Some(old) != sent.pointer(templates))
        {
            return failure(422, "Invalid", "volumeClaimTemplates is immutable");
        }
        if self.storage_quota_exceeded && sent.pointer("/spec/resources").is_some() {
            return failure(403, "Forbidden", "exceeded quota: team");
        }
        merge(&mut object, sent);
        if parts
            .uri
            .query()
            .is_some_and(|query| query.contains("dryRun=All"))
        {
            return self.admit(key, object);
        }
        if apply && key.contains("/statefulsets/") {
            // Server-side apply removes the fields that their only manager no longer sends.
            object["spec"]["replicas"] = sent["spec"]["replicas"].clone();
            let (name, kept) = (
                flower_operator::labels::FALLBACK,
                &mut object["metadata"]["annotations"],
            );
            if sent["metadata"]["annotations"][name].is_null() {
                kept.as_object_mut().and_then(|kept| kept.remove(name));
            }
            let restarted = object["spec"]["template"]["metadata"]["annotations"]
                .get("kubectl.kubernetes.io/restartedAt")
                .cloned();
            object["spec"]["template"] = sent["spec"]["template"].clone();
            if let Some(restarted) = restarted {
                object["spec"]["template"]["metadata"]["annotations"]["kubectl.kubernetes.io/restartedAt"] =
                    restarted;
            }
        }
        (200, self.store(key, object).to_string())
    }

    /// The response to the dry run of an update.
    fn admit(&self, key: &str, new: Value) -> Reply {
        let old = self.objects.get(key).filter(|_| self.deletion_policy);
        let change = old.map(|old| Change {
            old,
            new: new.clone(),
            dry_run: true,
            namespace_terminating: self.terminating,
        });
        match change.and_then(|change| change.denial()) {
            Some(why) => failure(403, "Forbidden", &why),
            None => (200, new.to_string()),
        }
    }

    fn delete(&mut self, key: &str, sent: &Value) -> Reply {
        let Some(object) = self.objects.get(key).cloned() else {
            return failure(404, "NotFound", key);
        };
        let wanted = sent
            .pointer("/preconditions/uid")
            .or_else(|| sent.pointer("/deleteOptions/preconditions/uid"));
        if wanted.is_some_and(|uid| *uid != object["metadata"]["uid"]) {
            return failure(409, "Conflict", "another uid");
        }
        if key.contains("/persistentvolumeclaims/") && self.in_use(key) {
            // Claim protection delays the deletion until no pod uses the claim.
            let mut object = object;
            object["metadata"]["deletionTimestamp"] = json!("2026-01-02T03:04:07Z");
            return (200, self.store(key, object).to_string());
        }
        if sent["propagationPolicy"] == "Orphan" {
            for child in self.objects.values_mut() {
                if child["metadata"]["ownerReferences"][0]["uid"] == object["metadata"]["uid"] {
                    child["metadata"]["ownerReferences"] = json!([]);
                }
            }
        }
        self.remove(key);
        (200, object.to_string())
    }

    /// Whether the pod of a claim `data-<pod>` exists.
    fn in_use(&self, claim: &str) -> bool {
        let pod = claim.replace("/persistentvolumeclaims/data-", "/pods/");
        self.objects.contains_key(&pod)
    }
}

/// Whether the path names one object. A collection's path ends with a plural after the namespace.
fn is_object(key: &str) -> bool {
    let parts: Vec<&str> = key.split('/').collect();
    let at = parts.iter().position(|part| *part == "namespaces");
    at.is_some_and(|at| parts.len() > at + 3) || key.starts_with("v1/persistentvolumes/")
}

/// The label selector of a list or watch.
fn selector(query: &str) -> Vec<(String, String)> {
    selector_terms(query, "labelSelector")
}

/// The names and values in one of the query's selectors.
fn selector_terms(query: &str, selector: &str) -> Vec<(String, String)> {
    form(query)
        .into_iter()
        .filter(|(name, _)| name == selector)
        .flat_map(|(_, pairs)| {
            let pairs: Vec<String> = pairs.split(',').map(str::to_owned).collect();
            pairs.into_iter().filter_map(|one| {
                let (name, value) = one.split_once('=')?;
                Some((name.to_owned(), value.to_owned()))
            })
        })
        .collect()
}

fn form(query: &str) -> Vec<(String, String)> {
    query
        .split('&')
        .filter_map(|pair| pair.split_once('='))
        .map(|(name, value)| (name.to_owned(), unescape(value)))
        .collect()
}

fn unescape(text: &str) -> String {
    text.replace("%2F", "/")
        .replace("%3D", "=")
        .replace("%2C", ",")
}

/// JSON merge patch.
fn merge(object: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else {
        *object = patch.clone();
        return;
    };
    if !object.is_object() {
        *object = Value::Object(Map::new());
    }
    let map = object.as_object_mut().expect("made an object");
    for (key, value) in patch {
        if value.is_null() {
            map.remove(key);
        } else {
            merge(map.entry(key.clone()).or_insert(Value::Null), value);
        }
    }
}

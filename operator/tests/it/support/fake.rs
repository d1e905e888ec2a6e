//! The admin API of the fake group. `admin::Group` validates and executes each request, and
//! responses can be lost.

use std::sync::Arc;

use async_trait::async_trait;
use flower_api::{
    admin::{
        AddLearner, AdminError, Bootstrap, Deploy, Deployed, Done, Endpoint, Fork, OfMember,
        Preconditions, code,
    },
    backup::{
        self, Archives, Job, ListArchives, Phase, Restore, Schedules, Source, TakeBackup,
        moved::MarkMoved,
        standby::{Follow, FollowerStatus},
    },
    capacity::{Compact, Tune},
    ids::Revision,
    partitions::{self, SetGroups},
    report::{ConfigVersion, Configuration, Identity, Report},
    request::Request,
    requests,
    transport::{AdminRequest, AdminResponse, AdminTransport},
    wire::{self, Problem},
};
use flower_operator::context::{Connect, Trust};
use parking_lot::Mutex;

use super::admin::{Group, hash, locate, refuse};

/// A handle to the fake group, shared by the clients and the test.
#[derive(Debug, Clone, Default)]
pub struct Fake(pub Arc<Mutex<Group>>);

impl Connect for Fake {
    fn connect(&self, _: &[String], _: Option<Trust>) -> Arc<dyn AdminTransport> {
        Arc::new(self.clone())
    }
}

impl Fake {
    fn job(&self, at: &Endpoint, what: String) -> Job {
        let fake = self.group_at(at);
        let mut group = fake.0.lock();
        group.log.push(what);
        group.job.clone()
    }

    fn group_at(&self, at: &Endpoint) -> Self {
        match locate(&address(at)).0 {
            0 => self.clone(),
            group => self.0.lock().others[group as usize - 1].clone(),
        }
    }

    fn change(
        &self,
        at: &Endpoint,
        what: String,
        run: impl FnOnce(&mut Group, &str) -> Result<Done, AdminError>,
    ) -> Result<Done, AdminError> {
        let fake = self.group_at(at);
        let mut group = fake.0.lock();
        let address = address(at);
        let reachable = group.at(&address).is_some_and(|node| node.reachable);
        if !reachable {
            return Err(unreachable(at));
        }
        let done = run(&mut group, &address)?;
        group.log.push(what);
        if std::mem::take(&mut group.lose_next_response) {
            return Err(unreachable(at));
        }
        Ok(done)
    }
}

fn address(at: &Endpoint) -> String {
    at.0.trim_start_matches("http://")
        .trim_start_matches("https://")
        .trim_end_matches(":7702")
        .to_owned()
}

fn unreachable(at: &Endpoint) -> AdminError {
    AdminError::Unreachable {
        endpoint: at.0.clone(),
        why: "connection refused".to_owned(),
    }
}

#[async_trait]
impl AdminTransport for Fake {
    /// No rows expire, and the partition routes are unreachable.
    async fn exchange(
        &self,
        at: &Endpoint,
        request: AdminRequest,
    ) -> Result<AdminResponse, AdminError> {
        let nothing_expires = |_: &_| Ok(Default::default());
        self.serve(at, &request)
            .or_else(|| route::<requests::CountExpired>(&request, nothing_expires))
            .unwrap_or_else(|| Err(unreachable(at)))
    }
}

/// Runs `handler` on the body if the request is an `R`.
fn route<R: Request>(
    request: &AdminRequest,
    handler: impl FnOnce(&R::Body) -> Result<R::Response, AdminError>,
) -> Option<Result<AdminResponse, AdminError>> {
    if request.path != R::ROUTE.path || request.body.is_none() != (R::ROUTE.method == "GET") {
        return None;
    }
    let body = serde_json::from_slice(request.body.as_deref().unwrap_or(b"null"));
    Some(
        handler(&body.expect("the route's body")).map(|response| AdminResponse {
            status: 200,
            body: serde_json::to_vec(&response).expect("JSON"),
        }),
    )
}

impl Fake {
    /// `None` for a route that is not about one group.
    pub(super) fn serve(
        &self,
        at: &Endpoint,
        request: &AdminRequest,
    ) -> Option<Result<AdminResponse, AdminError>> {
        macro_rules! routes {
            ($($request:ident => $handler:ident,)*) => {
                None$(.or_else(|| route::<requests::$request>(request, |call| self.$handler(at, call))))*
            };
        }
        let routed = routes! {
            GetIdentity => identity,
            GetReport => report,
            Bootstrap => bootstrap,
            AddLearner => add_learner,
            Promote => promote,
            Remove => remove,
            Transfer => transfer,
            MarkFormed => formed,
            ReleaseApp => release_app,
            Fork => fork,
            CatchUp => catch_up,
            Compact => compact,
            Tune => tune,
            LowerMemory => lower_memory,
            SetGroups => set_groups,
            TakeBackup => backup,
            PinSnapshot => pin_snapshot,
            SetSchedules => set_schedules,
            MarkMoved => mark_moved,
            Restore => restore,
            Rejoin => rejoin,
            ListArchives => archives,
            Follow => follow,
            PromoteStandby => promote_standby,
        };
        routed.or_else(|| {
            route::<requests::Deploy>(request, |call| {
                match request.query.contains("partial=true") {
                    true => self.deploy_partial(at, call),
                    false => self.deploy(at, call),
                }
            })
        })
    }

    fn identity(&self, at: &Endpoint, (): &()) -> Result<Identity, AdminError> {
        Ok(self.report(at, &())?.identity)
    }

    pub(super) fn report(&self, at: &Endpoint, (): &()) -> Result<Report, AdminError> {
        if self.0.lock().locked.contains(&address(at)) {
            return Err(refuse(wire::code::UNAUTHENTICATED, "no such token"));
        }
        self.group_at(at)
            .0
            .lock()
            .report(&address(at))
            .ok_or_else(|| unreachable(at))
    }

    fn bootstrap(&self, at: &Endpoint, call: &Bootstrap) -> Result<Done, AdminError> {
        self.change(at, format!("bootstrap {}", call.member), |group, at| {
            let index = group.committed + 1;
            group.owner = Some((call.fence.uid.clone(), call.fence.generation));
            let node = group.nodes.get_mut(at).expect("reachable");
            if node.member != call.member {
                return Err(refuse(code::WRONG_MEMBER, "another member"));
            }
            if node.cluster.is_some() {
                return Err(refuse(code::ALREADY_INITIALIZED, "an identity exists"));
            }
            node.cluster = Some(call.cluster.clone());
            node.formed = call.size == 1;
            let version = ConfigVersion { term: 1, index };
            node.configuration = Some(Configuration {
                version,
                committed: true,
                voters: vec![vec![call.member]],
                members: [(call.member, call.address.clone())].into(),
            });
            group.tick();
            Ok(Done {
                configuration: Some(version),
            })
        })
    }

    fn fork(&self, at: &Endpoint, call: &Fork) -> Result<Done, AdminError> {
        self.change(at, format!("fork {}", address(at)), |group, at| {
            let version = ConfigVersion {
                term: group.term + 1,
                index: group.committed + 1,
            };
            let node = group.nodes.get_mut(at).expect("reachable");
            assert!(node.member == call.member && node.copy.take().is_some());
            assert_ne!(node.cluster.as_ref(), Some(&call.cluster));
            let (number, ordinal) = locate(at);
            let own = format!("orders-g{number}-{ordinal}.orders-g{number}-peers.shop.svc:7701");
            node.cluster = Some(call.cluster.clone());
            node.configuration = Some(Configuration {
                version,
                committed: true,
                voters: vec![vec![call.member]],
                members: [(call.member, own)].into(),
            });
            // The process exits; the test starts it again.
            (node.broken, node.up) = (false, false);
            Ok(Done {
                configuration: None,
            })
        })
    }

    fn catch_up(&self, at: &Endpoint, call: &OfMember) -> Result<Done, AdminError> {
        self.change(at, format!("catch-up {}", call.member), |group, at| {
            assert!(group.reports_capacity);
            group.check_preconditions(at, &call.fence)?;
            if group
                .nodes
                .values()
                .any(|node| node.member == call.member && node.log == group.committed)
            {
                return Err(refuse(code::UNSAFE, "it has already caught up"));
            }
            group.purged = group.committed;
            Ok(Done {
                configuration: None,
            })
        })
    }

    fn compact(&self, at: &Endpoint, call: &Compact) -> Result<Done, AdminError> {
        self.change(at, format!("compact {}", address(at)), |group, at| {
            let node = group.nodes.get_mut(at).expect("reachable");
            assert!(group.reports_capacity && node.member == call.member);
            node.capacity.compaction.pending = true;
            Ok(Done {
                configuration: None,
            })
        })
    }

    fn tune(&self, at: &Endpoint, call: &Tune) -> Result<Done, AdminError> {
        self.change(at, format!("tune {}", address(at)), |group, at| {
            let node = group.nodes.get_mut(at).expect("reachable");
            assert!(group.reports_capacity && node.member == call.member);
            node.capacity.snapshot_bandwidth_bytes = call.snapshot_bandwidth_bytes;
            Ok(Done {
                configuration: None,
            })
        })
    }

    fn lower_memory(
        &self,
        at: &Endpoint,
        call: &flower_api::capacity::LowerMemory,
    ) -> Result<Done, AdminError> {
        self.change(
            at,
            format!("lower {}", call.limit_bytes >> 20),
            |group, at| {
                let node = group.nodes.get_mut(at).expect("reachable");
                assert!(node.resources.is_some() && node.member == call.member);
                if node.busy_resizes > 0 {
                    node.busy_resizes -= 1;
                    let busy =
                        flower_api::wire::Problem::new(503, "not-ready", "Memory in use", "");
                    return Err(AdminError::Refused(Box::new(busy.retryable())));
                }
                Ok(Done {
                    configuration: None,
                })
            },
        )
    }

    fn add_learner(&self, at: &Endpoint, call: &AddLearner) -> Result<Done, AdminError> {
        self.change(at, format!("add {}", call.member), |group, at| {
            let mut next = group.check_preconditions(at, &call.fence)?;
            next.members.insert(call.member, call.address.clone());
            group.commit(at, next)
        })
    }

    fn promote(&self, at: &Endpoint, call: &OfMember) -> Result<Done, AdminError> {
        self.change(at, format!("promote {}", call.member), |group, at| {
            let mut next = group.check_preconditions(at, &call.fence)?;
            let learner = group.nodes.values().find(|node| node.member == call.member);
            if learner.is_none_or(|node| node.log < group.committed) {
                return Err(refuse(code::NOT_CAUGHT_UP, "it has not caught up"));
            }
            next.voters[0].push(call.member);
            group.commit(at, next)
        })
    }

    fn remove(&self, at: &Endpoint, call: &OfMember) -> Result<Done, AdminError> {
        self.change(at, format!("remove {}", call.member), |group, at| {
            let mut next = group.check_preconditions(at, &call.fence)?;
            assert_ne!(
                group.nodes[at].member, call.member,
                "a leader is asked to remove itself"
            );
            next.members.remove(&call.member);
            next.voters[0].retain(|id| *id != call.member);
            group.commit(at, next)
        })
    }

    fn transfer(&self, at: &Endpoint, call: &OfMember) -> Result<Done, AdminError> {
        self.change(at, format!("transfer {}", call.member), |group, at| {
            let configuration = group.check_preconditions(at, &call.fence)?;
            let to = group
                .address_of(call.member)
                .filter(|at| group.at(at).is_some_and(|node| !node.broken))
                .cloned();
            let Some(to) = to.filter(|_| configuration.is_voter(call.member)) else {
                return Err(refuse(code::UNSAFE, "it cannot lead"));
            };
            group.leader = Some(to);
            group.term += 1;
            group.committed += 1;
            group.replicate();
            Ok(Done {
                configuration: Some(configuration.version),
            })
        })
    }

    fn formed(&self, at: &Endpoint, fence: &Preconditions) -> Result<Done, AdminError> {
        self.change(at, "formed".to_owned(), |group, at| {
            let configuration = group.check_preconditions(at, fence)?;
            group.nodes.get_mut(at).expect("the leader").formed = true;
            group.committed += 1;
            group.replicate();
            Ok(Done {
                configuration: Some(configuration.version),
            })
        })
    }

    fn set_groups(&self, at: &Endpoint, call: &SetGroups) -> Result<Done, AdminError> {
        self.change(at, format!("groups {}", call.groups.len()), |group, at| {
            assert!(call.groups.len() >= group.partitioning.groups.len());
            group.check_preconditions(at, &call.fence)?;
            let known =
                std::mem::replace(&mut group.partitioning.groups, call.groups.clone()).len();
            for (number, other) in (1..).zip(&group.others) {
                other.0.lock().partitioning.closed &= number < known;
                other.0.lock().partitioning.groups.clone_from(&call.groups);
            }
            Ok(Done {
                configuration: None,
            })
        })
    }

    fn set_schedules(&self, at: &Endpoint, call: &Schedules) -> Result<Done, AdminError> {
        self.change(at, "schedules".to_owned(), |group, at| {
            assert!(group.leader.as_deref() == Some(at));
            group.backup.schedules = Some(call.clone());
            Ok(Done {
                configuration: None,
            })
        })
    }

    fn mark_moved(&self, at: &Endpoint, call: &MarkMoved) -> Result<Done, AdminError> {
        if self.0.lock().store_is_down {
            return Err(refuse(backup::STORE_UNAVAILABLE, "503 Slow Down"));
        }
        self.change(at, format!("moved {:?}", call.moved), |group, _| {
            group.backup.moved.clone_from(&call.moved);
            Ok(Done {
                configuration: None,
            })
        })
    }

    fn backup(&self, at: &Endpoint, call: &TakeBackup) -> Result<Job, AdminError> {
        Ok(self.job(at, format!("backup {}", call.name)))
    }

    fn pin_snapshot(
        &self,
        at: &Endpoint,
        call: &backup::kept::PinSnapshot,
    ) -> Result<Job, AdminError> {
        let (name, time_ms, days) = (&call.name, call.time_ms, call.keep_ms / 86_400_000);
        Ok(self.job(at, format!("pin {name} {time_ms:?} {days}")))
    }

    fn restore(&self, at: &Endpoint, call: &Restore) -> Result<Job, AdminError> {
        let job = self.job(
            at,
            format!(
                "restore {} {:?} {}",
                call.store.url, call.target, call.groups
            ),
        );
        if let Some(name) = &call.kept_snapshot {
            self.job(at, format!("kept {name}"));
        }
        if job.phase == Phase::Completed {
            self.bootstrap(at, &call.bootstrap)?;
            self.group_at(at).0.lock().backup.restored_from =
                call.source.clone().map(|cluster| Source {
                    cluster,
                    revision: Revision(116),
                    time_ms: 5_000,
                    restored_at_ms: 9_000,
                });
        }
        Ok(job)
    }

    fn rejoin(&self, at: &Endpoint, call: &Restore) -> Result<Job, AdminError> {
        let source = Some(call.bootstrap.cluster.clone());
        self.restore(
            at,
            &Restore {
                source,
                ..call.clone()
            },
        )
    }

    fn follow(&self, at: &Endpoint, call: &Follow) -> Result<FollowerStatus, AdminError> {
        let fake = self.group_at(at);
        let mut group = fake.0.lock();
        group.promotion = call.promotion;
        group.followed.clone_from(&call.source);
        let mut status = group.backup.follower.clone().unwrap_or_default();
        status.cut.take_if(|_| call.promotion.is_none());
        Ok(status)
    }

    fn promote_standby(&self, at: &Endpoint, call: &Restore) -> Result<Job, AdminError> {
        self.job(at, format!("install {:?}", call.target));
        self.restore(at, call)
    }

    fn archives(&self, _: &Endpoint, _: &ListArchives) -> Result<Archives, AdminError> {
        if self.0.lock().store_is_down {
            return Err(refuse(backup::STORE_UNAVAILABLE, "503 Slow Down"));
        }
        let archives = self.0.lock().archives.clone();
        Ok(Archives { archives })
    }

    fn release_app(&self, at: &Endpoint, fence: &Preconditions) -> Result<Done, AdminError> {
        self.change(at, "release".to_owned(), |group, at| {
            let configuration = group.check_preconditions(at, fence)?;
            group.nodes.get_mut(at).expect("the leader").managed_by = None;
            group.committed += 1;
            group.replicate();
            Ok(Done {
                configuration: Some(configuration.version),
            })
        })
    }

    fn deploy(&self, at: &Endpoint, call: &Deploy) -> Result<Deployed, AdminError> {
        if call.source.contains("stricter") && !self.0.lock().importing {
            self.0.lock().log.push("validate".to_owned());
            let mut problem = Problem::new(
                409,
                partitions::code::REJECTED,
                "rejected",
                "acme: a row lacks 'total'",
            );
            problem.data = Some(serde_json::json!({ "deployed": false }));
            return Err(AdminError::Refused(Box::new(problem)));
        }
        self.deploy_partial(at, call)
    }

    fn deploy_partial(&self, at: &Endpoint, call: &Deploy) -> Result<Deployed, AdminError> {
        let source = call.source.clone();
        self.change(at, "deploy".to_owned(), |group, at| {
            let configuration = group.check_preconditions(at, &call.fence)?;
            if group.importing {
                let why = "an export is being imported";
                let problem =
                    Problem::new(503, wire::code::IMPORTING, "An import is under way", why);
                return Err(AdminError::Refused(Box::new(problem.retryable())));
            }
            if source.contains("syntax error") {
                let why = format!("{source} (at entry {})", group.committed);
                let problem = Problem::new(422, code::BAD_BUNDLE, "bad bundle", &why);
                return Err(AdminError::Refused(Box::new(problem)));
            }
            let leader = group.nodes.get_mut(at).expect("the leader");
            leader.bundle = Some(source);
            leader.managed_by.clone_from(&call.managed_by);
            group.committed += 1;
            group.replicate();
            Ok(Done {
                configuration: Some(configuration.version),
            })
        })?;
        Ok(Deployed {
            hash: hash(&call.source),
            changed: true,
            // A bundle of the form `warning: …` is its own warning.
            changes: vec!["changes code only".to_owned(), call.source.clone()],
        })
    }
}

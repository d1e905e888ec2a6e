//! Keeps the Secret `NAME-pki` current. It changes by one step at a time, and a step that could
//! separate two pods waits until every pod of every group has loaded the previous one.

use anyhow::Context;
use k8s_openapi::api::core::v1::Secret;
use kube::{
    Api,
    api::{Patch, PatchParams, PostParams},
};
use serde_json::json;

use crate::{
    conditions::Reason,
    context::Ctx,
    controller::{
        build::{self, mounts::TLS_VARIABLE},
        execute::{converge::objection, metadata},
        observe::{
            self,
            groups::{Group, setting},
        },
        plan::{self, Hold},
        validate::tls::Tls,
    },
    crd::{FlowerCluster, security::TlsMode},
    error::Error,
    labels,
    names::Ordinal,
    pki::{Identity, Pki, authority::Authority, verify},
};

/// Takes the next step, and records the new Secret as observed.
pub(super) async fn reconcile(
    ctx: &Ctx,
    object: &FlowerCluster,
    groups: &mut [Group],
) -> Result<Option<Hold>, Error> {
    let standstill = |group: &Group| plan::standstill(group.facts(), group.view.as_ref());
    let holds = Vec::from_iter(groups.iter().filter_map(standstill));
    let is_only_paused = holds.iter().all(|hold| hold.reason == Reason::Paused);
    if !is_only_paused || plan::removal::unlisted(groups).is_some() {
        return Ok(None);
    }
    let advanced = match holds.is_empty() {
        true => advance(ctx, object, groups).await,
        false => renew(ctx, &groups[0]).await.map(|()| None),
    };
    advanced.or_else(|error| objection::<()>(Err(error)))
}

/// Renews a generated certificate that is due, and changes nothing else. A pause may last longer.
async fn renew(ctx: &Ctx, group: &Group) -> Result<(), Error> {
    let Group {
        cluster, observed, ..
    } = group;
    let tls = cluster.tls.as_ref().filter(|tls| tls.secret.is_none());
    let Some((tls, pki)) = tls.zip(observed.pki.as_ref()) else {
        return Ok(());
    };
    let (leaf, now) = (&pki.identity.leaf, observed.now);
    let is_due = verify::validity(leaf)
        .is_ok_and(|valid| valid.end - now.as_second() <= pki.lifetime_seconds().unwrap_or(0) / 3);
    let authority = pki.authority.as_ref().filter(|_| is_due);
    let names = cluster.certificate_names();
    let Some(Ok(renewed)) = authority.map(|one| one.identity(leaf, &names, &tls.policy, now))
    else {
        return Ok(());
    };
    let mut next = pki.clone();
    next.identity = pki.identity.toward(&renewed, false, now);
    match next == *pki {
        true => Ok(()),
        false => write(ctx, group, &next).await,
    }
}

async fn advance(
    ctx: &Ctx,
    object: &FlowerCluster,
    groups: &mut [Group],
) -> Result<Option<Hold>, Error> {
    let Group {
        cluster, observed, ..
    } = &groups[0];
    let current = observed.pki.clone().unwrap_or_default();
    // The templates of such pods are pinned, so the mode stays and only certificates are renewed.
    let is_pinned = plan::releases::has_old_pod(groups);
    if is_pinned && !setting(groups, TLS_VARIABLE).any(|is_set| is_set) {
        return Ok(None);
    }
    let lagging = lagging(groups, &current);
    let mut next = current.clone();
    let mut problem = None;
    if let Some(tls) = &cluster.tls {
        match wanted(ctx, &groups[0], tls, &mut next).await? {
            Ok(wanted) => {
                next.identity = current
                    .identity
                    .toward(&wanted, lagging.is_empty(), observed.now)
            }
            Err(hold) if current.mode == TlsMode::Off => return Ok(Some(hold)),
            Err(hold) => problem = Some(hold),
        }
    }
    let target = match (
        &cluster.tls,
        plan::maintenance::defers(object, observed.now),
    ) {
        _ if is_pinned && observed.pki.is_some() => current.mode,
        (Some(tls), _) => tls.mode,
        (None, None) if current.mode != TlsMode::Off => {
            return Ok(Some(Hold::new(Reason::ConfiguringTls, "turning TLS off")));
        }
        // Otherwise a pod that is lost meanwhile would serve only plaintext.
        (None, Some(true)) => current.mode,
        (None, _) => TlsMode::Off,
    };
    next.mode = next_mode(groups, current.mode, target, lagging.is_empty());
    let orphan = observed
        .pki_secret
        .as_ref()
        .is_some_and(|live| live.owner_references.as_ref().is_none_or(Vec::is_empty));
    let waiting = if next != current || orphan {
        write(ctx, &groups[0], &next).await?;
        let note = describe(&current, &next);
        ctx.events.normal(object, Reason::TlsUpdated, &note).await;
        for group in groups {
            group.observed.pki = Some(next.clone());
        }
        Some(note)
    } else if let Some((group, ordinal)) = lagging.first() {
        refresh(ctx, &lagging, &current).await?;
        let error = group
            .observed
            .report(*ordinal)
            .and_then(|report| report.tls.as_ref()?.error.as_ref());
        let why = error.map_or(String::new(), |error| format!(": {error}"));
        Some(format!(
            "waiting for pod {} to load the TLS files{why}",
            group.facts().pod(*ordinal)
        ))
    } else {
        (current.mode != target).then(|| "waiting for all pods to restart with TLS".to_owned())
    };
    Ok(problem.or(waiting.map(|message| Hold::new(Reason::ConfiguringTls, message))))
}

/// Running TLS pods that have not confirmed `pki`. Other pods will load it when they start.
fn lagging<'a>(groups: &'a [Group], pki: &Pki) -> Vec<(&'a Group, Ordinal)> {
    let mut lagging = Vec::new();
    for group in groups {
        for (&ordinal, pod) in &group.observed.pods {
            let loaded = group
                .observed
                .report(ordinal)
                .and_then(|report| report.tls.as_ref());
            if pod.tls && loaded.map_or(pod.running, |files| !pki.is_loaded_by(files)) {
                lagging.push((group, ordinal));
            }
        }
    }
    lagging
}

fn next_mode(groups: &[Group], current: TlsMode, target: TlsMode, loaded: bool) -> TlsMode {
    let everywhere = setting(groups, TLS_VARIABLE).all(|set| set);
    let observed = &groups[0].observed;
    match current {
        _ if current == target => current,
        // A new cluster needs no stages, and a deleted Secret resumes where it was.
        TlsMode::Off if everywhere && observed.pki.is_none() => observed
            .status
            .tls
            .as_ref()
            .map_or(target, |last| last.mode.max(TlsMode::Accept)),
        TlsMode::Off => TlsMode::Accept,
        _ if loaded && (everywhere || target < current) => current.toward(target),
        _ => current,
    }
}

/// The files that pods should end up with, or why there are none. Updates `next.authority`.
async fn wanted(
    ctx: &Ctx,
    group: &Group,
    tls: &Tls,
    next: &mut Pki,
) -> Result<Result<Identity, Hold>, Error> {
    let (name, identity) = match &tls.secret {
        Some(name) => (
            name.clone(),
            provided(group, observe::secret(ctx, &group.cluster, name).await?),
        ),
        None => (group.cluster.name.pki_secret(), generated(group, tls, next)),
    };
    Ok(identity.map_err(|why| Hold::new(Reason::TlsSecretInvalid, format!("Secret {name} cannot be used for TLS: {why:#}; running pods keep their current certificate"))))
}

fn provided(group: &Group, secret: Option<Secret>) -> anyhow::Result<Identity> {
    let identity = Identity::read(&secret.context("it does not exist")?)
        .context("it needs the keys tls.crt, tls.key and ca.crt")?;
    verify::identity(
        &identity,
        &group.cluster.required_names(),
        group.observed.now,
    )?;
    Ok(identity)
}

fn generated(group: &Group, tls: &Tls, next: &mut Pki) -> anyhow::Result<Identity> {
    let (policy, now) = (&tls.policy, group.observed.now);
    let authority = match next.authority.clone() {
        Some(authority) => authority.rotated(policy, now)?,
        None => Authority::new(policy, now)?,
    };
    next.authority.insert(authority).identity(
        &next.identity.leaf,
        &group.cluster.certificate_names(),
        policy,
        now,
    )
}

fn describe(old: &Pki, new: &Pki) -> String {
    if old.mode != new.mode {
        return format!("changing the TLS mode to {:?}", new.mode);
    }
    let part = if old.identity.leaf == new.identity.leaf {
        "CA bundle"
    } else {
        "certificate"
    };
    format!("updating the TLS {part}")
}

/// Fails with a conflict if the Secret has changed since it was read.
async fn write(ctx: &Ctx, group: &Group, pki: &Pki) -> Result<(), Error> {
    let (cluster, mut data) = (&group.cluster, pki.data());
    let name = cluster.name.pki_secret();
    let secrets: Api<Secret> = Api::namespaced(ctx.client.clone(), &cluster.namespace);
    let mut metadata = json!({ "name": name, "ownerReferences": [cluster.owner()] });
    let written = if let Some(live) = &group.observed.pki_secret {
        metadata["resourceVersion"] = json!(live.resource_version);
        let patch = Patch::Merge(json!({ "metadata": metadata, "data": data }));
        secrets
            .patch(&name, &PatchParams::apply(labels::MANAGER), &patch)
            .await
    } else {
        metadata["labels"] = json!(labels::object(&cluster.name));
        cluster.common.tracked().fill(&mut metadata);
        data.retain(|_, value| value.is_some());
        let secret = serde_json::from_value(json!({ "metadata": metadata, "data": data }))?;
        secrets.create(&PostParams::default(), &secret).await
    };
    written
        .map(drop)
        .map_err(Error::kube("writing", format!("Secret {name}")))
}

/// The kubelet refreshes a mounted Secret about once a minute, but at once if the pod changes.
async fn refresh(ctx: &Ctx, pods: &[(&Group, Ordinal)], pki: &Pki) -> Result<(), Error> {
    let hash = build::hash(&json!(pki.fingerprint()));
    for (group, ordinal) in pods {
        if group.facts().annotation(*ordinal, labels::TLS_HASH) != Some(&hash) {
            let live = &group.observed.pod_objects[ordinal].metadata;
            let patch = json!({ "annotations": { labels::TLS_HASH: hash } });
            metadata::patch(ctx, &group.cluster, "Pod", live, patch).await?;
        }
    }
    Ok(())
}

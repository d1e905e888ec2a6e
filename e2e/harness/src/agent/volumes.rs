//! The volume provisioner. Each volume is an XFS image file of exactly the claimed size, mounted
//! through a loop device and offered as a `local` PersistentVolume, so it can really fill up.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::core::v1::{Event, PersistentVolume, PersistentVolumeClaim};
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::{Client, ResourceExt as _};
use serde_json::json;

use crate::paths::Paths;
use crate::run::run;

/// The provisioner's name in the StorageClass.
const PROVISIONER: &str = "flowerdb.dev/e2e-local";
const CLASSES: [&str; 2] = ["flower-local", "flower-expandable"];
const NODE: &str = "volume.kubernetes.io/selected-node";
/// Minimum size of an XFS file system.
const MIN_BYTES: u64 = 300 << 20;
/// The annotation of a PersistentVolume that counts its expansions.
pub const CHANGES: &str = "flowerdb.dev/e2e-changes";
/// As many as EBS allows in a day.
const MAX_CHANGES: u32 = 4;

/// The provisioner.
pub struct Volumes {
    client: Client,
    paths: Paths,
    /// Rejected claims, so that each is reported once.
    refused: BTreeSet<String>,
}

impl Volumes {
    /// Creates the provisioner.
    pub fn new(client: Client, paths: Paths) -> Self {
        Self {
            client,
            paths,
            refused: BTreeSet::new(),
        }
    }

    /// Provisions new claims, mounts unmounted volumes and removes released ones.
    pub async fn pass(&mut self) -> Result<()> {
        let volumes: Api<PersistentVolume> = Api::all(self.client.clone());
        let claims: Api<PersistentVolumeClaim> = Api::all(self.client.clone());
        let cached = ListParams::default().match_any();
        let volumes_now = volumes.list(&cached).await?;
        for volume in volumes_now
            .items
            .iter()
            .filter(|volume| provisioned_by_us(volume))
        {
            let name = volume.name_any();
            let phase = volume
                .status
                .as_ref()
                .and_then(|status| status.phase.as_deref());
            if volume.metadata.deletion_timestamp.is_none() && phase == Some("Released") {
                self.remove(&name).await?;
                volumes.delete(&name, &DeleteParams::default()).await?;
                println!("{} removed {name}", k8s_openapi::jiff::Timestamp::now());
            } else if phase != Some("Released") {
                self.mount(&name).await?;
            }
        }
        for claim in claims.list(&cached).await?.items {
            let done = match waiting(&claim) {
                Some(node) => self.make(&volumes, &claim, node).await,
                None => self.expand(&volumes, &claim).await,
            };
            if let Err(error) = done {
                self.refuse(&claim, &format!("{error:#}")).await?;
            }
        }
        Ok(())
    }

    /// Provisions the volume for a claim.
    async fn make(
        &self,
        volumes: &Api<PersistentVolume>,
        claim: &PersistentVolumeClaim,
        node: &str,
    ) -> Result<()> {
        let name = format!("pvc-{}", claim.uid().context("a claim without uid")?);
        if volumes.get_opt(&name).await?.is_some() {
            return Ok(());
        }
        let requests = claim
            .spec
            .as_ref()
            .and_then(|spec| spec.resources.as_ref()?.requests.as_ref());
        let requested = &requests
            .and_then(|requests| requests.get("storage"))
            .context("the claim requests no size")?
            .0;
        let bytes = bytes(requested)?;
        ensure!(
            bytes >= MIN_BYTES,
            "{requested} is less than the smallest volume, 300Mi"
        );
        let image = self.image(&name)?;
        if !image.exists() {
            let part = image.with_extension("part");
            std::fs::File::create(&part)?.set_len(bytes)?;
            run("mkfs.xfs", &["-q", "-f", &part.display().to_string()]).await?;
            std::fs::rename(&part, &image)?;
        }
        let folder = self.mount(&name).await?;
        let volume: PersistentVolume = serde_json::from_value(json!({
            "metadata": {"name": name, "annotations": {"pv.kubernetes.io/provisioned-by": PROVISIONER}},
            "spec": {
                "capacity": {"storage": requested},
                "accessModes": claim.spec.as_ref().and_then(|spec| spec.access_modes.clone()),
                "persistentVolumeReclaimPolicy": "Delete",
                "storageClassName": class(claim),
                "local": {"path": folder},
                "claimRef": {
                    "apiVersion": "v1",
                    "kind": "PersistentVolumeClaim",
                    "namespace": claim.namespace(),
                    "name": claim.name_any(),
                    "uid": claim.uid(),
                },
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{
                    "matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}],
                }]}},
            },
        }))?;
        volumes.create(&PostParams::default(), &volume).await?;
        println!(
            "{} made {name}, {requested} on {node}",
            k8s_openapi::jiff::Timestamp::now()
        );
        Ok(())
    }

    /// Grows a mounted volume to its claim's request, as a CSI driver with online expansion does.
    async fn expand(
        &self,
        volumes: &Api<PersistentVolume>,
        claim: &PersistentVolumeClaim,
    ) -> Result<()> {
        let object = serde_json::to_value(claim)?;
        let (Some(name), Some(requested), Some(capacity), Some(_)) = (
            object["spec"]["volumeName"].as_str(),
            object["spec"]["resources"]["requests"]["storage"].as_str(),
            object["status"]["capacity"]["storage"].as_str(),
            class(claim),
        ) else {
            return Ok(());
        };
        // Like a storage system at its capacity, leave requests above 1 TiB unfinished.
        if bytes(requested)? <= bytes(capacity)? || bytes(requested)? > 1 << 40 {
            return Ok(());
        }
        let image = self.image(name)?;
        if image.metadata()?.len() < bytes(requested)? {
            count_change(volumes, name).await?;
        }
        std::fs::File::options()
            .write(true)
            .open(&image)?
            .set_len(bytes(requested)?)?;
        let device = loop_device(&image.display().to_string()).await?;
        run(
            "losetup",
            &["--set-capacity", &device.context("no loop device")?],
        )
        .await?;
        run("xfs_growfs", &[self.mount(name).await?]).await?;
        let grown = |part: &str| Patch::Merge(json!({part: {"capacity": {"storage": requested}}}));
        let params = PatchParams::default();
        volumes.patch(name, &params, &grown("spec")).await?;
        Api::<PersistentVolumeClaim>::namespaced(
            self.client.clone(),
            &claim.namespace().unwrap_or_default(),
        )
        .patch_status(&claim.name_any(), &params, &grown("status"))
        .await?;
        Ok(())
    }

    fn image(&self, name: &str) -> Result<PathBuf> {
        self.paths.at(format!("volumes/{name}.img"))
    }

    /// Mounts a volume's image unless it is mounted.
    async fn mount(&self, name: &str) -> Result<PathBuf> {
        let folder = self.paths.dir(format!("mounts/{name}"))?;
        if !is_mounted(&folder)? {
            let image = self.image(name)?.display().to_string();
            // The kernel frees such a loop device when the volume is unmounted.
            let folder = folder.display().to_string();
            run("mount", &["-t", "xfs", "-o", "loop", &image, &folder]).await?;
        }
        Ok(folder)
    }

    /// Unmounts a volume and deletes its data.
    async fn remove(&self, name: &str) -> Result<()> {
        let folder = self.paths.state().join("mounts").join(name);
        if is_mounted(&folder)? {
            run("umount", &[&folder]).await?;
        }
        let image = self.image(name)?;
        for path in [&image, &folder] {
            let gone = if path.is_dir() {
                std::fs::remove_dir(path)
            } else {
                std::fs::remove_file(path)
            };
            if let Err(error) = gone
                && error.kind() != std::io::ErrorKind::NotFound
            {
                return Err(error).with_context(|| format!("removing {}", path.display()));
            }
        }
        Ok(())
    }

    /// Reports why a claim is not provisioned.
    async fn refuse(&mut self, claim: &PersistentVolumeClaim, why: &str) -> Result<()> {
        let (Some(namespace), Some(uid)) = (claim.namespace(), claim.uid()) else {
            return Ok(());
        };
        if !self.refused.insert(format!("{uid} {why}")) {
            return Ok(());
        }
        println!(
            "{} {namespace}/{}: {why}",
            k8s_openapi::jiff::Timestamp::now(),
            claim.name_any()
        );
        let now = k8s_openapi::jiff::Timestamp::now().to_string();
        let event: Event = serde_json::from_value(json!({
            "metadata": {"generateName": format!("{}-", claim.name_any()), "namespace": namespace},
            "involvedObject": {
                "apiVersion": "v1",
                "kind": "PersistentVolumeClaim",
                "namespace": namespace,
                "name": claim.name_any(),
                "uid": uid,
            },
            "type": "Warning",
            "reason": "ProvisioningFailed",
            "message": why,
            "source": {"component": PROVISIONER},
            "firstTimestamp": now,
            "lastTimestamp": now,
            "count": 1,
        }))?;
        Api::<Event>::namespaced(self.client.clone(), &namespace)
            .create(&PostParams::default(), &event)
            .await?;
        Ok(())
    }
}

/// Fails once a volume has used up its quota of changes.
async fn count_change(volumes: &Api<PersistentVolume>, name: &str) -> Result<()> {
    let volume = volumes.get(name).await?;
    let changes: u32 = volume
        .annotations()
        .get(CHANGES)
        .map_or(Ok(0), |count| count.parse())?;
    ensure!(
        changes < MAX_CHANGES,
        "a volume can be changed only {MAX_CHANGES} times"
    );
    let patch = json!({"metadata": {"annotations": {CHANGES: (changes + 1).to_string()}}});
    volumes
        .patch(name, &PatchParams::default(), &Patch::Merge(patch))
        .await?;
    Ok(())
}

fn provisioned_by_us(volume: &PersistentVolume) -> bool {
    volume
        .annotations()
        .get("pv.kubernetes.io/provisioned-by")
        .is_some_and(|by| by == PROVISIONER)
}

/// The claim's storage class, if this provisioner serves it.
fn class(claim: &PersistentVolumeClaim) -> Option<&str> {
    let class = claim.spec.as_ref()?.storage_class_name.as_deref();
    class.filter(|class| CLASSES.contains(class))
}

/// The node on which a claim of our class is waiting for a volume.
fn waiting(claim: &PersistentVolumeClaim) -> Option<&str> {
    let spec = claim.spec.as_ref()?;
    let unbound = spec.volume_name.is_none() && claim.metadata.deletion_timestamp.is_none();
    if class(claim).is_none() || !unbound {
        return None;
    }
    claim.annotations().get(NODE).map(String::as_str)
}

fn is_mounted(folder: &Path) -> Result<bool> {
    let mounts = std::fs::read_to_string("/proc/self/mounts")?;
    let folder = folder.to_string_lossy();
    Ok(mounts
        .lines()
        .any(|line| line.split(' ').nth(1) == Some(&folder)))
}

/// The loop device attached to a file, if any.
async fn loop_device(image: &str) -> Result<Option<String>> {
    let listed = run("losetup", &["-j", image]).await?;
    Ok(listed
        .split(':')
        .next()
        .filter(|device| !device.is_empty())
        .map(str::to_owned))
}

/// A Kubernetes quantity in bytes.
fn bytes(quantity: &str) -> Result<u64> {
    let split = quantity
        .find(|c: char| !c.is_ascii_digit() && c != '.')
        .unwrap_or(quantity.len());
    let (number, unit) = quantity.split_at(split);
    let factor: u64 = match unit {
        "" => 1,
        "k" => 1000,
        "M" => 1_000_000,
        "G" => 1_000_000_000,
        "T" => 1_000_000_000_000,
        "Ki" => 1 << 10,
        "Mi" => 1 << 20,
        "Gi" => 1 << 30,
        "Ti" => 1 << 40,
        _ => bail!("{quantity}: the unit {unit} is not known here"),
    };
    if let Ok(whole) = number.parse::<u64>() {
        return whole
            .checked_mul(factor)
            .with_context(|| format!("{quantity} is too large"));
    }
    let part: f64 = number
        .parse()
        .with_context(|| format!("{quantity} is not a size"))?;
    // Fractional quantities are far below 2^52.
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        clippy::cast_precision_loss
    )]
    Ok((part * factor as f64) as u64)
}

#[cfg(test)]
mod tests {
    use super::bytes;

    #[test]
    fn quantities() {
        assert_eq!(bytes("300Mi").unwrap(), 300 << 20);
        assert_eq!(bytes("1.5Gi").unwrap(), 1536 << 20);
        assert_eq!(bytes("5G").unwrap(), 5_000_000_000);
        assert!(bytes("5X").is_err());
    }
}

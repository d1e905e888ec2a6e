//! All names derived from a FlowerCluster's name. Pure. The builders, planner and admin client use
//! these and never format their own.

use std::fmt;

use flower_api::{ids::GroupId, ports};

/// Maximum length of a FlowerCluster's name. It keeps the longest derived name, a StatefulSet pod's
/// revision hash label, within 63 characters.
pub const CLUSTER_NAME_CHARS: usize = 40;

/// Claim template; claims are `data-<pod>`.
pub const CLAIM_TEMPLATE: &str = "data";
/// Name of the node's container.
pub const CONTAINER: &str = "flower";

/// A pod's number within its StatefulSet. A number, so that 10 sorts after 9.
pub type Ordinal = u32;

/// A FlowerCluster name that is a DNS label within the length limit.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterName(String);

impl ClusterName {
    /// Validates the name.
    ///
    /// # Errors
    /// A message that explains why it is invalid.
    pub fn new(name: &str) -> Result<Self, String> {
        let ok = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if name.len() > CLUSTER_NAME_CHARS {
            return Err(format!(
                "the name '{name}' has {} characters; pods and Services are named after it, so it may have at most {CLUSTER_NAME_CHARS}: choose a shorter metadata.name",
                name.len()
            ));
        }
        let starts = name.starts_with(|c: char| c.is_ascii_lowercase());
        if !starts || name.ends_with('-') || !name.chars().all(ok) {
            return Err(format!(
                "the name '{name}' is not a valid DNS label; use lowercase letters, digits and '-', begin with a letter and do not end with '-'"
            ));
        }
        Ok(Self(name.to_owned()))
    }
    /// The name as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
    /// `NAME`: client Service, ServiceAccount.
    pub fn service(&self) -> String {
        self.0.clone()
    }
    /// `NAME-leader`: Service of the leader.
    pub fn leader_service(&self) -> String {
        format!("{}-leader", self.0)
    }
    /// `NAME-auth`: generated Secret.
    pub fn auth_secret(&self) -> String {
        format!("{}-auth", self.0)
    }
    /// `NAME-pki`: the Secret with the TLS files that the pods mount.
    pub fn pki_secret(&self) -> String {
        format!("{}-pki", self.0)
    }
    /// `NAME.NAMESPACE.svc`: the name that every pod's certificate must have.
    pub fn server_name(&self, namespace: &str) -> String {
        format!("{}.{namespace}.svc", self.0)
    }
    /// `NAME-gK`: StatefulSet, disruption budget and client Service of a group.
    pub fn group(&self, group: GroupId) -> String {
        format!("{}-g{group}", self.0)
    }
    /// `NAME-gK-peers`: headless Service of a group.
    pub fn peers(&self, group: GroupId) -> String {
        format!("{}-g{group}-peers", self.0)
    }
    /// `NAME-gK-N`.
    pub fn pod(&self, group: GroupId, ordinal: Ordinal) -> String {
        format!("{}-g{group}-{ordinal}", self.0)
    }
    /// `data-NAME-gK-N`.
    pub fn claim(&self, group: GroupId, ordinal: Ordinal) -> String {
        format!("{CLAIM_TEMPLATE}-{}", self.pod(group, ordinal))
    }
    /// A member's peer address, as stored in the Raft configuration.
    pub fn peer_address(&self, namespace: &str, group: GroupId, ordinal: Ordinal) -> String {
        format!("{}:{}", self.host(namespace, group, ordinal), ports::PEER)
    }
    /// A pod's DNS name.
    pub fn host(&self, namespace: &str, group: GroupId, ordinal: Ordinal) -> String {
        format!(
            "{}.{}.{namespace}.svc",
            self.pod(group, ordinal),
            self.peers(group)
        )
    }
    /// The ordinal in a pod's name, when it is a pod of this group.
    pub fn ordinal_of_pod(&self, group: GroupId, pod: &str) -> Option<Ordinal> {
        let digits = pod.strip_prefix(&format!("{}-", self.group(group)))?;
        // Reject non-canonical numbers such as "01".
        let ordinal: Ordinal = digits.parse().ok()?;
        (ordinal.to_string() == digits).then_some(ordinal)
    }
    /// The ordinal in a claim's name, when it is a claim of this group.
    pub fn ordinal_of_claim(&self, group: GroupId, claim: &str) -> Option<Ordinal> {
        let pod = claim.strip_prefix(CLAIM_TEMPLATE)?.strip_prefix('-')?;
        self.ordinal_of_pod(group, pod)
    }
    /// The ordinal in a peer address, when it is one of this group.
    pub fn ordinal_of_address(&self, group: GroupId, address: &str) -> Option<Ordinal> {
        self.ordinal_of_pod(group, address.split('.').next()?)
    }
}

impl fmt::Display for ClusterName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_checked() {
        for (name, ok) in [
            ("db", true),
            ("a-1", true),
            (&"a".repeat(40), true),
            (&"a".repeat(41), false),
            ("", false),
            ("1db", false),
            ("db-", false),
            ("a.b", false),
            ("Db", false),
        ] {
            assert_eq!(ClusterName::new(name).is_ok(), ok, "{name}");
        }
    }

    #[test]
    fn parses_ordinals_from_names() {
        let name = ClusterName::new("db").unwrap();
        let group = GroupId(0);
        for ordinal in [0, 2, 10] {
            assert_eq!(
                name.ordinal_of_pod(group, &name.pod(group, ordinal)),
                Some(ordinal)
            );
            assert_eq!(
                name.ordinal_of_claim(group, &name.claim(group, ordinal)),
                Some(ordinal)
            );
            assert_eq!(
                name.ordinal_of_address(group, &name.peer_address("ns", group, ordinal)),
                Some(ordinal)
            );
        }
        for other in ["db-g0-01", "db-g0-x", "db-g1-0", "db2-g0-0", "db-g0-"] {
            assert_eq!(name.ordinal_of_pod(group, other), None, "{other}");
        }
    }
}

//! The name of a partition.

use std::{fmt, sync::Arc};

use flower_api::{PartitionId, partitions::check_name};
use serde::{Deserialize, Serialize};

/// A valid partition name. Cheap to clone; the default is `_`.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Partition(Option<Arc<str>>);

impl Partition {
    /// The default partition.
    pub const ROOT: Self = Self(None);

    /// Validates a name.
    ///
    /// # Errors
    /// A message that states the naming rules.
    pub fn new(name: &str) -> Result<Self, String> {
        match name {
            PartitionId::ROOT => Ok(Self::ROOT),
            _ => check_name(name).map(|()| Self(Some(name.into()))),
        }
    }

    /// The name.
    pub fn name(&self) -> &str {
        self.0.as_deref().unwrap_or(PartitionId::ROOT)
    }

    /// Whether this is `_`.
    pub fn is_root(&self) -> bool {
        self.0.is_none()
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl TryFrom<String> for Partition {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        Self::new(&name)
    }
}

impl From<Partition> for String {
    fn from(partition: Partition) -> Self {
        partition.name().to_owned()
    }
}

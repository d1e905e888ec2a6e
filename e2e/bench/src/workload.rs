//! The key-value calls that every system serves.

use std::fmt::Write;

use anyhow::{Result, ensure};

const VALUE_BYTES: usize = 64;
/// The leading bytes of a value that change with each write. The rest identifies the key.
const VERSION_BYTES: usize = 16;

/// A kind of call.
#[derive(Clone, Copy, PartialEq)]
pub enum Operation {
    /// A durable upsert with a new value.
    Write,
    /// A local lookup that misses Flower's query cache.
    Read,
    /// A local lookup that hits Flower's query cache.
    CachedRead,
    /// A linearizable lookup that misses Flower's query cache.
    FreshRead,
    /// A local lookup of a counter that was incremented once; misses the query cache.
    CounterRead,
    /// A user's read of 50 notes; misses the query cache.
    List,
    /// A user's read of a document of 4 KB; misses the query cache.
    Document,
}

/// One call.
pub struct Call {
    /// The operation.
    pub operation: Operation,
    /// The key's number.
    pub index: u32,
    /// The key.
    pub key: String,
    /// The value to write, or the key's initial value.
    pub value: String,
}

impl Call {
    /// A call on key number `index`.
    pub fn new(operation: Operation, index: u32) -> Self {
        let key = format!("k{index}");
        let mut value = String::with_capacity(VALUE_BYTES);
        if operation == Operation::Write {
            write!(value, "{:016x}", rand::random::<u64>()).expect("a string accepts any text");
        }
        let digits = &key[1..];
        value.extend(std::iter::repeat_n(
            'x',
            VALUE_BYTES - value.len() - digits.len(),
        ));
        value += digits;
        Self {
            operation,
            index,
            key,
            value,
        }
    }

    /// Checks that a lookup returned a value of this key.
    pub fn check(&self, found: &[u8]) -> Result<()> {
        let correct = match self.operation {
            Operation::CounterRead => found == b"1",
            _ => found.get(VERSION_BYTES..) == self.value.as_bytes().get(VERSION_BYTES..),
        };
        ensure!(
            correct,
            "wrong value for {}: {}",
            self.key,
            String::from_utf8_lossy(found)
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Call, Operation};

    #[test]
    fn a_lookup_accepts_only_values_of_its_key() {
        let read = Call::new(Operation::Read, 17);
        let written = |index| Call::new(Operation::Write, index).value.into_bytes();
        assert_eq!(read.value, format!("{:x>64}", 17));
        assert_ne!(written(17), written(17));
        assert!(read.check(&written(17)).is_ok());
        assert!(read.check(&written(117)).is_err());
        assert!(read.check(b"null").is_err());
    }
}

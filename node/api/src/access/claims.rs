//! The claims of an end user, parsed once for all of their calls.

use std::{
    cmp::Ordering,
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
    ops::Deref,
    sync::Arc,
};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A JSON object, which it dereferences to. Cheap to clone and to hash.
#[derive(Clone)]
pub struct Claims(Arc<Parsed>);

struct Parsed {
    text: Box<str>,
    id: Option<Box<str>>,
    is_guest: bool,
    hash: u64,
}

impl Claims {
    /// The `sub` claim.
    pub fn id(&self) -> Option<&str> {
        self.0.id.as_deref()
    }

    /// Whether they are those of a [guest](is_guest).
    pub fn is_guest(&self) -> bool {
        self.0.is_guest
    }
}

/// Whether claims are those of a visitor who has a token without having signed up. Flower's logins
/// and Supabase say so in one way, and Firebase in another.
pub fn is_guest(claims: &str) -> bool {
    claims.contains("anonymous")
        && crate::plain::value(claims).is_ok_and(|claims| {
            claims["is_anonymous"] == true || claims["firebase"]["sign_in_provider"] == "anonymous"
        })
}

impl From<String> for Claims {
    fn from(text: String) -> Self {
        #[derive(Deserialize)]
        struct Subject {
            sub: Box<str>,
        }
        let mut hasher = DefaultHasher::new();
        hasher.write(text.as_bytes());
        Self(Arc::new(Parsed {
            id: (serde_json::from_str(&text).ok()).map(|subject: Subject| subject.sub),
            is_guest: is_guest(&text),
            hash: hasher.finish(),
            text: text.into(),
        }))
    }
}

impl From<&str> for Claims {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl Deref for Claims {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0.text
    }
}

impl PartialEq for Claims {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || **self == **other
    }
}

impl Eq for Claims {}

impl PartialOrd for Claims {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Claims {
    fn cmp(&self, other: &Self) -> Ordering {
        (**self).cmp(&**other)
    }
}

impl Hash for Claims {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.0.hash);
    }
}

impl fmt::Debug for Claims {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl Serialize for Claims {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self)
    }
}

impl<'de> Deserialize<'de> for Claims {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_travel_as_their_text_and_know_their_user() {
        for (text, id, is_guest) in [
            (r#"{"name":"anonymous","sub":"a\"b"}"#, Some("a\"b"), false),
            (r#"{"is_anonymous":true,"sub":"g"}"#, Some("g"), true),
            (r#"{"sub":7}"#, None, false),
        ] {
            let sent = serde_json::to_value(Claims::from(text)).unwrap();
            assert_eq!(sent, text);
            let claims: Claims = serde_json::from_value(sent).unwrap();
            assert_eq!(
                (&*claims, claims.id(), claims.is_guest()),
                (text, id, is_guest)
            );
        }
    }
}

//! Checks the audited fields of every request against the types of its body and response.

use std::cell::RefCell;

use serde::{
    Deserializer,
    de::{
        DeserializeOwned, Error as _, IntoDeserializer, Visitor,
        value::{Error, MapDeserializer, SeqDeserializer},
    },
};

use super::Request;

const FOUND: &str = "found";

/// Offers a type a value at this path, and fails with [`FOUND`] if the type asks for it.
struct Probe<'a>(&'a [&'a str]);

macro_rules! typed {
    ($($method:ident($($argument:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $(_: $argument,)* _: V) -> Result<V::Value, Error> {
            Err(Error::custom(if self.0.is_empty() { FOUND } else { "not an object" }))
        }
    )*};
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Error;

    typed! {
        deserialize_bool() deserialize_char() deserialize_str() deserialize_string()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64()
        deserialize_f32() deserialize_f64() deserialize_bytes() deserialize_byte_buf()
        deserialize_unit() deserialize_unit_struct(&'static str) deserialize_identifier()
        deserialize_tuple(usize) deserialize_tuple_struct(&'static str, usize)
    }

    /// A variant with a value is an object with one key.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: &[&str],
        _: V,
    ) -> Result<V::Value, Error> {
        let is_found = self.0.len() <= 1 && self.0.iter().all(|key| variants.contains(key));
        Err(Error::custom(if is_found { FOUND } else { "no variant" }))
    }

    /// The field is unknown, or belongs to a flattened struct, which later refuses these bytes.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            [] => visitor.visit_bytes(b"\xff"),
            _ => self.deserialize_map(visitor),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("unknown"))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            [] => Err(Error::custom(FOUND)),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            [] => Err(Error::custom(FOUND)),
            _ => visitor.visit_seq(SeqDeserializer::new([self].into_iter())),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            [] => Err(Error::custom(FOUND)),
            [key, rest @ ..] => {
                visitor.visit_map(MapDeserializer::new([(*key, Probe(rest))].into_iter()))
            }
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_map(visitor)
    }
}

impl IntoDeserializer<'_> for Probe<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// Those of `fields` that `T` lacks. Query parameters and the body itself are no fields.
fn unknown<T: DeserializeOwned>(fields: &str) -> Vec<&str> {
    let paths = fields
        .split_whitespace()
        .filter(|field| !field.starts_with(['?', '.']));
    let is_unknown = |path: &&str| {
        let path = Vec::from_iter(path.trim_start_matches('#').split('.'));
        !T::deserialize(Probe(&path))
            .map_err(|error| error.to_string())
            .is_err_and(|why| why == FOUND || why.contains("byte array"))
    };
    paths.filter(is_unknown).collect()
}

thread_local! {
    /// The path and the unknown fields of each request that was added to a router.
    static CHECKED: RefCell<Vec<(&'static str, Vec<&'static str>)>> = RefCell::default();
}

pub(super) fn check_fields<R: Request>() {
    let mut fields = unknown::<R::Body>(R::ROUTE.asked);
    fields.extend(unknown::<R::Response>(R::ROUTE.result));
    CHECKED.with_borrow_mut(|checked| checked.push((R::ROUTE.path, fields)));
}

#[test]
fn audited_fields_exist() {
    crate::http::routes::policy();
    let mut checked = CHECKED.take();
    assert!(!checked.is_empty());
    checked.retain(|(_, unknown)| !unknown.is_empty());
    assert!(
        checked.is_empty(),
        "their types lack these fields: {checked:?}"
    );
}

#[test]
fn a_misspelled_field_is_found() {
    use flower_api::requests::{AddLearner, CreatePartition, Import};
    let fields = "member membr fence fence.nothing member.inner ?query";
    let found = unknown::<<AddLearner as Request>::Body>(fields);
    assert_eq!(found, ["membr", "fence.nothing", "member.inner"]);
    let found = unknown::<<Import as Request>::Response>("written.rows written.row");
    assert_eq!(found, ["written.row"]);
    // This response has a flattened struct.
    let found = unknown::<<CreatePartition as Request>::Response>("group grup warning");
    assert_eq!(found, ["grup"]);
}

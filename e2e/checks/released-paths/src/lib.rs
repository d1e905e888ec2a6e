//! Uses the public Rust paths of released versions, so that moving or renaming one fails to compile.
//!
//! It covers modules, their items, the fields of structs, the variants of enums and the names of
//! methods and associated constants. It does not check signatures, trait implementations, or
//! members that need type arguments. `generate.mjs` adds a release to the list, `paths.rs`.
//!
//! A new field or variant of a released type also fails. Types that mirror a growing format, such
//! as the report, the manifest and the CRDs, are exempt: end the line in `..` or `| _`,
//! and add the comment `// A format that grows.`, which keeps it so when a release is added.

#![cfg(feature = "check")]
#![allow(unused, deprecated)]

/// The items of a module.
macro_rules! items {
    ($($module:ident)::+ { $($name:ident)* }) => {
        const _: () = {
            use $($module)::+::{$($name),*};
        };
    };
}

/// The methods and associated constants of a type.
macro_rules! members {
    ($type:ty { $($name:ident)* }) => {
        const _: fn() = || {
            $(let _ = <$type>::$name;)*
        };
    };
}

/// The fields of a struct. Without `..`, a new field also fails, as it would in a user's literal.
macro_rules! fields {
    ($($type:ident)::+ { $($pattern:tt)* }) => {
        const _: fn(&$($type)::+) = |$($type)::+ { $($pattern)* }| {};
    };
}

/// The variants of an enum. Without `_`, a new variant also fails, as it would in a user's `match`.
macro_rules! variants {
    ($($type:ident)::+ { $($pattern:tt)* }) => {
        const _: fn(&$($type)::+) = |value| {
            use $($type)::+ as E;
            match value {
                $($pattern)* => {}
            }
        };
    };
}

include!("paths.rs");

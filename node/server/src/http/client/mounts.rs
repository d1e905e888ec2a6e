//! Finds the endpoint that serves a path.

use std::collections::BTreeMap;

use flower_api::actions::Action;

const PARTITION: &str = "{partition}";

/// An endpoint, and the start of the path that names it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub partition: String,
    pub name: String,
    /// Without a slash at its end.
    pub base: String,
    /// `base`, with a placeholder for the partition.
    pub template: String,
}

impl Route {
    /// The route of a path under `/v1/p/{partition}/http/{name}`.
    pub fn standard(path: &str) -> Option<Self> {
        let rest = path.strip_prefix("/v1/p/")?;
        let (partition, rest) = rest.split_at(rest.bytes().position(|byte| byte == b'/')?);
        let name = rest.strip_prefix("/http/")?.split('/').next()?;
        Some(Self {
            partition: partition.to_owned(),
            name: name.to_owned(),
            base: format!("/v1/p/{partition}/http/{name}"),
            template: format!("/v1/p/{PARTITION}/http/{name}"),
        })
    }

    /// The endpoint whose own path matches the most segments. A literal beats a placeholder.
    pub fn mounted(endpoints: &BTreeMap<String, Action>, path: &str) -> Option<Self> {
        let matches = endpoints.iter().filter_map(|(name, endpoint)| {
            let template = endpoint.path.as_ref()?.trim_end_matches('/');
            let (mut segments, mut partition) = (path.split('/'), "_");
            let mut literals = Vec::new();
            for wanted in template.split('/') {
                let segment = segments.next()?;
                match wanted {
                    PARTITION if flower_group::partition::parse(segment).is_ok() => {
                        partition = segment
                    }
                    _ if wanted == segment && wanted != PARTITION => {}
                    _ => return None,
                }
                literals.push(wanted != PARTITION);
            }
            Some((literals.len(), literals, name, partition, template))
        });
        let (.., name, partition, template) = matches.max()?;
        Some(Self {
            partition: partition.to_owned(),
            name: name.clone(),
            base: template.replace(PARTITION, partition),
            template: template.to_owned(),
        })
    }
}

/// Whether an endpoint may be mounted at this path, which is not one of the node's own.
pub(crate) fn is_mountable(path: &str) -> bool {
    !path.starts_with("/v1/") && path != "/readyz"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_and_most_literal_path_wins() {
        let paths = ["/", "/api", "/api/auth", "/teams/{partition}", "/teams/new"];
        let endpoints = BTreeMap::from(paths.map(|path| {
            let (name, path) = (path.to_owned(), Some(path.to_owned()));
            (
                name,
                Action {
                    path,
                    ..Action::default()
                },
            )
        }));
        for (path, expected) in [
            ("/", ["/", "_", ""]),
            ("/apis", ["/", "_", ""]),
            ("/api", ["/api", "_", "/api"]),
            ("/api/auth/sign-in", ["/api/auth", "_", "/api/auth"]),
            (
                "/teams/acme/a",
                ["/teams/{partition}", "acme", "/teams/acme"],
            ),
            ("/teams/new", ["/teams/new", "_", "/teams/new"]),
            ("/teams/Not%20valid", ["/", "_", ""]),
        ] {
            let route = Route::mounted(&endpoints, path).unwrap();
            assert_eq!(
                [route.name, route.partition, route.base],
                expected,
                "{path}"
            );
        }
    }
}

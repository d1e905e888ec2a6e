//! Builds a router and its policy together, so that neither can lack a route of the other.

use axum::{
    Router,
    handler::Handler,
    routing::{MethodFilter, get, on},
};
use flower_api::{
    partitions::path::scoped,
    request::{Route, Scope},
};

use super::access::policy::Policy;

/// The routes of handlers whose state is `S`.
pub(super) struct Table<S> {
    router: Router<S>,
    policy: Policy,
}

impl<S: Clone + Send + Sync + 'static> Table<S> {
    /// Returns the router and the policy of the routes that `add` adds.
    pub fn build(add: fn(&mut Self)) -> (Router<S>, Policy) {
        let mut table = Self {
            router: Router::new(),
            policy: Policy::default(),
        };
        add(&mut table);
        (table.router, table.policy)
    }

    /// Adds a route that needs a token.
    pub fn route<T: 'static>(&mut self, route: Route, handler: impl Handler<T, S>) {
        let method = match route.method {
            "GET" => MethodFilter::GET,
            "PATCH" => MethodFilter::PATCH,
            _ => MethodFilter::POST,
        };
        let scoped = (route.scope == Scope::Partition).then(|| scoped("{partition}", route.path));
        for path in scoped.into_iter().chain([route.path.to_owned()]) {
            let router = std::mem::take(&mut self.router);
            self.router = router.route(&path, on(method, handler.clone()));
            self.policy.0.push((path, route));
        }
    }

    /// Adds a page that anyone may get.
    pub fn public<T: 'static>(&mut self, path: &str, handler: impl Handler<T, S>) {
        self.router = std::mem::take(&mut self.router).route(path, get(handler));
    }
}

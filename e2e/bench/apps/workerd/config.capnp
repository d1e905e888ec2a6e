# The command line sets the socket's address and the path of `data`.
using Workerd = import "/workerd/workerd.capnp";

const config :Workerd.Config = (
  sockets = [(name = "http", http = (), service = "notes")],
  services = [
    (name = "notes", worker = .notes),
    (name = "data", disk = (writable = true)),
    # This replaces the default service, so that the Worker cannot open connections.
    (name = "internet", network = (allow = [])),
  ],
);

const notes :Workerd.Worker = (
  compatibilityDate = "2026-08-01",
  modules = [(name = "bundle.js", esModule = embed "bundle.js")],
  bindings = [
    (name = "TENANTS", durableObjectNamespace = "Tenant"),
    (name = "PUBLIC_KEY", json = embed "key.json"),
  ],
  durableObjectStorage = (localDisk = "data"),
  # The objects would be evicted during Flower's turns. Under steady load, they never are.
  durableObjectNamespaces = [(className = "Tenant", uniqueKey = "tenants", enableSql = true, preventEviction = true)],
);

// The parts of the admin API that the console reads. The definitions are in node/api/src.

export type Fields = [string, FieldType][];
export type Values = Record<string, unknown>;
export type Row = Values & { id: string };

export type FieldType =
  | { type: "id"; table: string }
  | { type: "text"; max?: number }
  | { type: "int"; min?: number; max?: number }
  | { type: "number" | "bool" | "time" | "json" }
  | { type: "oneOf"; values: string[] }
  | { type: "list"; item: FieldType; max?: number }
  | { type: "record"; fields: Fields }
  | { type: "union"; members: FieldType[] }
  | { type: "optional"; inner: FieldType }
  | { type: "default"; inner: FieldType; value: unknown };

export interface Index {
  on: string[];
  unique?: boolean;
  count?: boolean;
  sum?: string | string[];
  search?: { fields: [string, number][] };
}

export interface Table {
  fields: Fields;
  indexes: Record<string, Index>;
}

export interface Derived {
  key: Fields;
  value: FieldType;
  materialize: "demand" | "always" | { each: string };
}

export interface Callable {
  kind: "query" | "mutation" | "action";
  args?: FieldType;
  returns?: FieldType;
  errors?: Record<string, number>;
  allow?: "anyone" | "users" | "rule";
  internal?: boolean;
  /** The time limit of an action. */
  timeoutMs?: number;
}

/** The claims of an end user's token. */
export type Claims = Values & { sub: string };

/** A condition of `__tables.page`. Without a value, it compares with an absent field. */
export interface Condition {
  field: string;
  op: "eq" | "ne" | "gt" | "gte" | "lt" | "lte" | "contains";
  value?: unknown;
}

export interface Manifest {
  tables: Record<string, Table>;
  derived?: Record<string, Derived>;
  functions: Record<string, Callable>;
  actions?: Record<string, Omit<Callable, "kind"> & { endpoint?: boolean }>;
}

export interface Deployment {
  hash: string;
  manifest: Manifest;
}

export interface Build {
  hash: string;
  done: number;
  total: number;
  stage?: "backfilling" | "ready";
}

export interface Deployments {
  revision: number | null;
  active: string | null;
  previous: string | null;
  pending: Build | null;
  failed: { hash: string; why: string } | null;
  rollout: string | null;
  rejection: string | null;
}

export interface Deployed {
  hash: string;
  /** Descriptions of the changes to the manifest, and warnings. */
  changes: string[];
}

export interface ExpiredRows {
  tables: Record<string, number>;
  /** The reasons why there may be more. */
  uncounted: string[];
}

export interface Quota {
  storedBytes?: number;
  fileBytes?: number;
  callsPerSecond?: number;
  watches?: number;
}

export interface Tenant {
  name: string;
  group: number;
  state: string;
  deployment: string | null;
  failedBuild?: { why: string };
  quota?: Quota;
  usage?: { storedBytes?: number; fileBytes?: number; callsPerSecond: number; cpuCores: number; watches: number };
}

export interface Partitions {
  partitions: Tenant[];
  unavailable: number[];
}

export interface Problem {
  code: string;
  detail: string;
  status?: number;
  retryable?: boolean;
  outcome?: string;
  data?: unknown;
  errors?: { pointer: string; detail: string }[];
}

export interface Report {
  identity: { cluster: string | null; group: number; member: string | null; name: string; version: string };
  role: string;
  term: number;
  quorumLease: boolean;
  positions: { revision: number };
  followers: { member: string; lagEntries: number; image?: { sentBytes: number; totalBytes: number } }[];
  deployment?: { hash: string; managedBy?: string };
  ready: boolean;
  notReady?: string;
  footprint: {
    residentBytes: number | null;
    limitBytes: number | null;
    pageCacheBytes: number;
    valueCacheBytes: number;
    javascriptBytes: number;
    logTailBytes: number;
    storedBytes: number;
    plan?: { limitBytes: number; heapsBytes: number; logBytes: number; pageCacheBytes: number; valueCacheBytes: number };
  };
  disk: { capacityBytes: number; freeBytes: number };
  storage?: { parts?: { kind: string; name: string; rows: number; bytes: number }[] };
  partitioning?: { partitions: number };
  backup?: BackupStatus;
}

export interface BackupStatus {
  enabled: boolean;
  window?: { earliestMs: number; latestMs: number; earliestRevision: number; latestRevision: number };
  lastSnapshot?: { name?: string; atMs: number; revision: number; bytes: number };
  lastDrill?: { atMs: number; revision: number; error?: string };
  unarchivedMs?: number;
  error?: string;
}

export interface BackupJob {
  phase: "running" | "completed" | "failed";
  doneBytes: number;
  error?: string;
}

export interface Member {
  group: number;
  address: string;
  report?: Report;
  error?: string;
}

/** One response of `GET /v1/admin/reports`, with the time that it arrived. */
export interface Sample {
  at: number;
  local: Report;
  nodes: Member[];
  /** Absent if an older node responds. */
  token?: { name: string; role: string };
}

export interface CellName {
  derived: string;
  key: Values;
}

export interface Entries {
  table: string;
  index: string;
  equal: Values;
  from?: unknown[];
  after?: boolean;
  to?: unknown[];
  through?: boolean;
}

export type Read = { row: { table: string; id: string } } | { cell: CellName } | { rows: { table: string } } | { entries: Entries };

export interface CellExplained extends CellName {
  why: string;
  content?: { value?: unknown; error?: unknown; changed: number; reads: Read[]; readers: CellName[]; moreReaders: boolean };
}

export interface QueryExplained {
  problem?: Problem;
  micros: number;
  budgets: { what: string; used: number; limit: number; setting: string }[];
  volatile: boolean;
  reads: Read[];
  moreReads: number;
}

export interface JobSummary {
  name: string;
  kind: "timer" | "cron" | "queue";
  schedule?: string;
  timeZone?: string;
  attempts: number;
  pending: number;
  failed: number;
  nextDueAt: number | null;
}

export interface Job {
  id?: string;
  key: string | null;
  payload: unknown;
  dueAt: number | null;
  attempts: number;
  token: number | null;
  error: string | null;
}

export interface JobPage {
  jobs: Job[];
  next: string | null;
}

export interface LoggedCall {
  atMs: number;
  node: string;
  partition: string;
  kind: string;
  function: string;
  requestId: string | null;
  traceId: string | null;
  durationMs: number;
  rowsRead: number;
  rowsWritten?: number;
  user?: string | null;
  cached: boolean;
  error: { code: string; message: string } | null;
  console: { level: string; text: string }[];
}

export interface LogPage {
  calls: LoggedCall[];
  cursor: string;
  dropped: number;
  unreachable: string[];
}

/** What a view is rendered from. */
export interface Context {
  partition: string;
  /** The table, function, derived value or job that the address names. */
  item: string;
  params: URLSearchParams;
  manifest: Manifest;
  /** Aborted when the view is replaced. */
  signal: AbortSignal;
  /** The address of a view in the same partition. */
  link(view: string, item?: string, params?: Record<string, string | string[]>): string;
}

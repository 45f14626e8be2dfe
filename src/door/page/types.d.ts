// The types that the page's modules share. Only the type checker reads this file.

/** A key or a prefix, percent-encoded byte by byte (bytes.js). */
type Name = string;

/** One key, or all keys with a prefix. */
type Scope = { key: Name } | { prefix: Name };

/** What the page shows; place.js keeps it in the URL. */
interface Place {
  view: 'keys' | 'cluster' | 'load' | 'mounts';
  depth: number; // the load is summed by so many directories; 0 shows single keys
  directory: Name;
  key: Name | null;
  filter: string;
  by: string; // how the filter is applied: "contains", "prefix" or "where"
  isDeep: boolean; // list the keys of subdirectories too
  after: Name; // the entry that precedes the page of the listing
}

/** One version of a key. */
interface Stored {
  name: Name;
  version: string | null; // null if the key does not exist
  size: number;
  modifiedMs: number;
  bytes: Uint8Array; // the whole value, or its beginning
  text: string | null; // null unless the value is whole and is text
}

/** The lines [start, end) of an old text are replaced by `added`. */
interface Hunk {
  start: number;
  end: number;
  added: string[];
}

// --- Responses, with the members that the page uses. rest/openapi.json describes them.

interface Named {
  key?: string;
  key_b64?: string;
  prefix?: string;
  prefix_b64?: string;
}

interface Entry extends Named {
  size?: number; // absent for a directory
  modified_at?: string;
  type?: string;
}

interface KeyRecord extends Named {
  version: string;
  attributes?: { mode?: number; uid?: number; gid?: number; expires_at_us?: string };
}

interface Change extends Named {
  kind: 'create' | 'update' | 'attributes' | 'delete' | 'expire';
  other_key?: string;
  other_key_b64?: string;
  transaction: string;
  changed_at_us: string;
  user: string;
  claim?: string;
  label: string;
  host: string;
  version: string;
  size: string;
  old_size: string;
  old_value_purged: boolean;
}

interface UndoStep extends Named {
  kind: 'create' | 'update' | 'attributes' | 'delete';
  outside: boolean;
}

interface UndoResult {
  blocked: boolean;
  plan: string;
  steps: UndoStep[];
  step_count: string;
  conflicts: (Named & { user: string; claim?: string; cause?: string })[];
  conflict_count: string;
  committed: { transaction: string }[];
  kept: Named[];
}

interface Trouble {
  node: string | null;
  trouble: string;
  do: string;
}

interface UserLoad {
  name: string;
  requests: number;
  writes: number;
  scan_us: number;
  watches: number;
}

type Counter = 'gets' | 'scans' | 'puts' | 'deletes' | 'requests_measured' | 'requests_us';

/** A node that is not up has only a name and an address. */
interface NodeStatus extends Record<Counter, number> {
  name: string;
  address: string;
  up: boolean;
  version: string;
  uptime_ms: number;
  store_keys: number;
  store_used_bytes: number;
  /** Both are absent while the node starts. */
  room_bytes?: number;
  room_limited_by?: 'disk' | 'store';
  log_latency_us: number;
  users?: UserLoad[];
}

interface ClusterStatus {
  status: 'ok' | 'degraded' | 'down';
  cluster_name: string;
  user?: string;
  nodes: NodeStatus[];
  partitions: [group: number, primary: string | null, ...replicas: string[]][];
  troubles: Trouble[];
  advice: Trouble[];
  survives?: { nodes: number; text: string };
  backup_age_ms?: number;
  standby?: { lag_seconds: number | null };
}

interface TopProcess {
  user: string;
  program?: string;
  program_b64?: string;
  host?: string;
  host_b64?: string;
  address: string;
  pid: number; // 0 if it is unknown
}

interface TopBytes {
  read_bytes_per_s: number;
  written_bytes_per_s: number;
}

interface TopClient extends TopProcess, TopBytes {
  requests_per_s: number;
}

interface TopKey extends Named, TopBytes {
  kind: 'key' | 'prefix' | 'chunks' | 'other';
  reads_per_s: number;
  writes_per_s: number;
  client?: TopProcess & { percent: number };
}

interface Top {
  nodes: { name: string; truncated?: boolean; reason?: string }[];
  clients: TopClient[];
  keys: TopKey[];
}

interface MountReport {
  id: string;
  user: string;
  host: string;
  mount_point: string;
  state: 'mounted' | 'silent' | 'unmounted';
  report_age_ms: number;
  unstored_files: number;
  unstored_age_ms: number;
  rescued_files: number;
  lost_files: number;
  stopped: boolean;
  fenced_holders: number;
  rescue_directory: string;
}

interface MountList {
  mounts: MountReport[];
  unanswered: { node: string; reason: string }[];
  answered: number; // if it is 0, the mounts are unknown
  truncated: boolean;
}

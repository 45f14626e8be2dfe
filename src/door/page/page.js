// The status page. Stored data is inserted only as text (textContent), never as markup.
// Keys are bytes. This script percent-encodes them byte by byte, so that an encoded directory name
// is still a prefix of its encoded keys.

const PAGE_ENTRIES = 100;
const SHOWN_BYTES = 4096;
const PARTITIONS_DRAWN = 1024;
const POLL_MS = 1000;

export const at = (id) => document.getElementById(id);

export function element(name, text, className) {
  const made = document.createElement(name);
  if (text !== undefined) made.textContent = text;
  if (className) made.className = className;
  return made;
}

// --- Bytes and text

const PLAIN = /[A-Za-z0-9\-._~/]/;

function encode(bytes) {
  let text = '';
  for (const byte of bytes) {
    const char = String.fromCharCode(byte);
    text += PLAIN.test(char) ? char : '%' + byte.toString(16).toUpperCase().padStart(2, '0');
  }
  return text;
}

function bytesOf(encoded) {
  const bytes = [];
  for (let i = 0; i < encoded.length; i++) {
    if (encoded[i] === '%') {
      bytes.push(parseInt(encoded.slice(i + 1, i + 3), 16));
      i += 2;
    } else {
      bytes.push(encoded.charCodeAt(i));
    }
  }
  return new Uint8Array(bytes);
}

function fromBase64(text) {
  return Uint8Array.from(atob(text), (char) => char.charCodeAt(0));
}

// Returns the percent-encoded key or prefix of a listing entry.
export function nameOf(entry) {
  const text = entry.key ?? entry.prefix;
  return encode(text !== undefined ? new TextEncoder().encode(text) : fromBase64(entry.key_b64 ?? entry.prefix_b64));
}

// Replaces control characters with visible symbols.
export const visible = (text) => text.replace(/[\x00-\x1f]/g, (char) => String.fromCharCode(0x2400 + char.charCodeAt(0))).replace(/\x7f/g, '\u2421');

export function textOf(bytes) {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return null;
  }
}

export function label(encoded) {
  const text = textOf(bytesOf(encoded));
  return text === null ? encoded : visible(text);
}

function dump(bytes) {
  const lines = [];
  for (let i = 0; i < bytes.length; i += 16) {
    const row = [...bytes.slice(i, i + 16)];
    const hex = row.map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
    const text = row.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : '.')).join('');
    lines.push(i.toString(16).padStart(4, '0') + '  ' + hex.padEnd(48) + ' ' + text);
  }
  return lines.join('\n');
}

export function size(bytes) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  let unit = 0;
  while (bytes >= 1024 && unit < units.length - 1) {
    bytes /= 1024;
    unit++;
  }
  return (unit && bytes < 10 ? bytes.toFixed(1) : Math.round(bytes)) + ' ' + units[unit];
}

function duration(ms) {
  const seconds = Math.floor(ms / 1000);
  if (seconds < 120) return seconds + ' s';
  if (seconds < 7200) return Math.floor(seconds / 60) + ' min';
  if (seconds < 172800) return Math.floor(seconds / 3600) + ' h';
  return Math.floor(seconds / 86400) + ' days';
}

// Formats a timestamp in the browser's time zone, with a fixed width.
export function when(text) {
  const two = (number) => String(number).padStart(2, '0');
  const time = new Date(text);
  return [time.getFullYear(), two(time.getMonth() + 1), two(time.getDate())].join('-') + ' ' + [time.getHours(), time.getMinutes(), time.getSeconds()].map(two).join(':');
}

export async function fetchOk(path, options) {
  // A browser refuses a relative URL if the page's own has a user name and token in it.
  const answer = await fetch(location.origin + path, options);
  if (!answer.ok) {
    const problem = await answer.json().catch(() => ({}));
    throw new Error(problem.detail ?? problem.title ?? 'status ' + answer.status);
  }
  return answer;
}

// --- The cluster

const STATES = {
  ok: 'healthy',
  degraded: 'degraded: all keys are available, but the cluster needs attention',
  down: 'down: some keys cannot be read or written',
};
let before = null; // the previous response and its time, for computing rates

function rate(node, names, now) {
  const old = before?.cluster.nodes.find((one) => one.name === node.name);
  if (!old?.up || old.uptime_ms > node.uptime_ms) return null;
  const added = names.reduce((sum, name) => sum + node[name] - old[name], 0);
  return added / ((now - before.time) / 1000);
}

const perSecond = (value) => (value === null ? '…' : Math.round(value).toLocaleString() + ' /s');

function drawNode(node, color, primaries, now) {
  const card = element('div', undefined, node.up ? 'node' : 'node gone');
  const head = element('div', undefined, 'bar');
  const name = element('b');
  name.append(element('span', undefined, 'mark ' + color), node.name);
  head.append(name, element('span', node.up ? 'up ' + duration(node.uptime_ms) : 'unreachable', node.up ? 'ok' : 'down'));
  card.append(head);
  const facts = [['Address', node.address]];
  if (node.up) {
    facts.push(['Primaries', primaries], ['Reads', perSecond(rate(node, ['gets', 'scans'], now))], ['Writes', perSecond(rate(node, ['puts', 'deletes'], now))],
      ['Keys stored', node.store_keys.toLocaleString()], ['Store', size(node.store_used_bytes) + ' of ' + size(node.store_size_bytes)],
      ['Log sync', (node.log_latency_us / 1000).toFixed(1) + ' ms'], ['Version', node.version]);
  }
  const list = element('dl');
  for (const [term, fact] of facts) list.append(element('dt', term), element('dd', String(fact)));
  card.append(list);
  return card;
}

// Sums each user's load over the nodes. A node reports only the users that the viewer may see.
function drawUsers(cluster, now) {
  const users = new Map();
  for (const node of cluster.nodes) {
    const earlier = before?.cluster.nodes.find((one) => one.name === node.name)?.users;
    for (const user of node.users ?? []) {
      const sum = users.get(user.name) ?? { requests: 0, writes: 0, scan_us: 0, watches: 0 };
      const old = earlier?.find((one) => one.name === user.name);
      for (const name of old ? ['requests', 'writes', 'scan_us'] : []) {
        sum[name] += Math.max(0, user[name] - old[name]) / ((now - before.time) / 1000);
      }
      sum.watches += user.watches;
      users.set(user.name, sum);
    }
  }
  const weight = ([, sum]) => sum.requests + sum.writes + sum.scan_us / 10;
  at('user-rows').replaceChildren(...[...users].sort((a, b) => weight(b) - weight(a)).map(([name, sum]) => {
    const row = element('tr');
    const cells = [perSecond(sum.requests), perSecond(sum.writes), Math.round(sum.scan_us / 1000) + ' ms/s', sum.watches.toLocaleString()];
    row.append(element('td', name), ...cells.map((text) => element('td', text, 'number')));
    return row;
  }));
  at('users').hidden = !users.size;
}

function drawTroubles(cluster) {
    const items = cluster.troubles.map((one) => {
        const advice = one.do[0].toUpperCase() + one.do.slice(1);
        return element('li', (one.node ? one.node + ': ' : '') + one.trouble + '. ' + advice + '.');
    });
    at('troubles').replaceChildren(...items);
    at('troubles').hidden = !items.length;
}

function drawBackup({ standby, backup_age_ms: age }) {
  const parts = [];
  if (standby) {
    const lag = standby.lag_seconds;
    parts.push(element('b', 'Read-only standby.'), lag === null ? ' The age of its data is not known.' : ' Its data is ' + duration(lag * 1000) + ' old.');
  }
  if (age !== undefined) parts.push(' Last backup: ' + duration(age) + ' ago.');
  at('backup').replaceChildren(...(parts.length ? parts : ['No backup is known.']));
}

function drawCluster(cluster, now) {
  const color = new Map(cluster.nodes.map((node, i) => [node.name, 'c' + (i % 8)]));
  const led = new Map();
  for (const [, primary] of cluster.partitions) led.set(primary, (led.get(primary) ?? 0) + 1);
  document.title = (cluster.status === 'ok' ? '' : '⚠ ') + cluster.cluster_name + ' – Cairn';
  at('name').textContent = cluster.cluster_name;
  at('state').textContent = STATES[cluster.status];
  at('state').className = 'state ' + cluster.status;
  drawBackup(cluster);
  drawTroubles(cluster);
  drawUsers(cluster, now);
  at('nodes').replaceChildren(...cluster.nodes.map((node) => drawNode(node, color.get(node.name), led.get(node.name) ?? 0, now)));
  at('partitions-text').textContent = cluster.partitions.length + ' partitions, each in the colour of its primary' +
    (cluster.partitions.length > PARTITIONS_DRAWN ? '; only the first ' + PARTITIONS_DRAWN + ' are shown' : '') + '.';
  at('partitions').replaceChildren(...cluster.partitions.slice(0, PARTITIONS_DRAWN).map(([group, primary, ...replicas]) => {
    const cell = element('i', undefined, primary === null ? 'none' : color.get(primary));
    cell.title = 'partition ' + group + ': ' + (primary === null ? 'no primary' : 'primary ' + primary) + ', replicas on ' + replicas.join(', ');
    return cell;
  }));
}

async function poll() {
  const begun = performance.now();
  if (!document.hidden) {
    try {
      const cluster = await (await fetchOk('/v1/status', { signal: AbortSignal.timeout(5000) })).json();
      const now = performance.now();
      drawCluster(cluster, now);
      before = { cluster, time: now };
    } catch (error) {
      at('state').textContent = 'cannot get the status from this node: ' + error.message;
      at('state').className = 'state down';
    }
  }
  setTimeout(poll, Math.max(0, POLL_MS - (performance.now() - begun)));
}

// --- Keys. The current directory is in the URL fragment, so that the back button works.

let directory = '';
let nextPage = null;
let latestRequest = 0; // the number of the latest listing request; older responses are ignored

// What the user is looking at: the directory, and the key whose value is open or null. Each change
// sends the event 'selection' to the window.
export const selection = { directory: '', key: null };

function select(key) {
  at('value').hidden = key === null;
  Object.assign(selection, { directory, key });
  dispatchEvent(new Event('selection'));
}

const firstPage = () => '/v1/kv?delimiter=/&limit=' + PAGE_ENTRIES + '&prefix=' + directory;

function drawPath() {
  const parts = directory.split('/').slice(0, -1);
  const links = [['all keys', '']];
  parts.forEach((part, i) => links.push([label(part) + '/', parts.slice(0, i + 1).join('/') + '/']));
  at('path').replaceChildren(...links.flatMap(([text, target], i) => {
    const link = element('a');
    link.append(element('bdi', text));
    link.href = '#' + target;
    return i > 1 ? [' ', link] : i ? [' › ', link] : [link];
  }));
}

function drawEntry(entry) {
  const name = nameOf(entry);
  const isDirectory = entry.version === undefined;
  const row = element('tr');
  const cell = element('td');
  const button = element('button', undefined, isDirectory ? 'directory' : 'key');
  button.type = 'button';
  button.append(element('bdi', label(name.slice(directory.length)) || '(the directory’s own key)'));
  button.addEventListener('click', () => (isDirectory ? (location.hash = name) : showValue(name, entry)));
  cell.append(button);
  row.append(cell, element('td', isDirectory ? '' : size(entry.size), 'number'), element('td', isDirectory ? '' : when(entry.modified_at), 'when'));
  return row;
}

async function loadPage(path) {
  const request = ++latestRequest;
  try {
    const page = await (await fetchOk(path)).json();
    if (request !== latestRequest) return;
    nextPage = page.next;
    at('entries').replaceChildren(...page.entries.map(drawEntry));
    at('keys-text').textContent = page.entries.length ? '' : 'There are no keys here.';
  } catch (error) {
    if (request !== latestRequest) return;
    nextPage = null;
    at('entries').replaceChildren();
    at('keys-text').textContent = 'Cannot list the keys: ' + error.message;
  }
  at('next').disabled = !nextPage;
  at('first').disabled = path === firstPage();
  at('pages').hidden = !nextPage && path === firstPage();
}

async function showValue(name, entry) {
  const path = '/v1/kv?key=' + name;
  select(name);
  at('value-key').replaceChildren(element('bdi', label(name)));
  at('value-meta').textContent = size(entry.size) + ', version ' + entry.version + ', modified ' + when(entry.modified_at);
  at('value-text').textContent = '…';
  at('value-get').href = path;
  at('value-get').download = label(name.split('/').pop()) || 'value';
  at('value').scrollIntoView({ block: 'nearest' });
  try {
    const headers = entry.size ? { Range: 'bytes=0-' + (SHOWN_BYTES - 1) } : {};
    const answer = await fetchOk(path, { headers });
    const bytes = new Uint8Array(await answer.arrayBuffer());
    const isPart = answer.status === 206 && entry.size > SHOWN_BYTES;
    // A partial value may end in the middle of a UTF-8 character.
    const text = textOf(bytes) ?? (isPart ? [1, 2, 3].map((cut) => textOf(bytes.slice(0, -cut))).find((one) => one !== null) : null) ?? null;
    const isText = text !== null && !/[\x00-\x08\x0e-\x1f]/.test(text);
    at('value-text').textContent = (isText ? text : dump(bytes)) + (isPart ? '\n… ' + size(entry.size) + ' in total' : '');
  } catch (error) {
    at('value-text').textContent = 'Cannot read the value: ' + error.message;
  }
}

function openDirectory() {
  try {
    directory = encode(bytesOf(location.hash.slice(1)));
  } catch {
    directory = '';
  }
  select(null);
  drawPath();
  loadPage(firstPage());
}

at('value-close').addEventListener('click', () => select(null));
at('next').addEventListener('click', () => loadPage(nextPage));
at('first').addEventListener('click', () => loadPage(firstPage()));
addEventListener('hashchange', openDirectory);
openDirectory();
poll();

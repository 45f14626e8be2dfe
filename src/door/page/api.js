// The page's requests. It uses only the public routes, so the nodes check the user's grants.
// Every write has a condition, so that it cannot replace a value that the user has not seen.
import { base64Of, isInternal, nameOf, textOf } from './bytes.js';

/** The largest value that the page reads whole, and so edits or compares. */
export const TEXT_BYTES_MAX = 1024 * 1024;

/** A request has failed. */
export class Failure extends Error {
  /**
   * @param {number} status the HTTP status; 0 if no response arrived
   * @param {string} body of the response
   * @param {boolean} isWrite
   */
  constructor(status, body, isWrite) {
    /** @type {{title?: string, detail?: string, code?: string}} */
    let problem = {};
    try {
      problem = JSON.parse(body) ?? {};
    } catch {
      // A proxy's error is not JSON.
    }
    const reason =
      problem.detail ??
      problem.title ??
      (status ? `HTTP status ${status}` : 'the node did not answer');
    const isUnknown = isWrite && (status === 0 || status === 502 || status === 504);
    super(isUnknown ? `${reason}. The change may have been applied` : reason);
    this.status = status;
    this.code = problem.code;
  }
}

/** @param {unknown} error */
export const reasonOf = (error) => (error instanceof Error ? error.message : String(error));

/**
 * A browser refuses a relative URL if the page's own has a user name in it.
 * @param {string} path
 */
const urlOf = (path) => location.origin + path;

/** @param {Name} name @param {string} [point] in the past */
export const valuePath = (name, point) => `/v1/kv?key=${name}${point ? `&at=${point}` : ''}`;

/**
 * Returns the response and its whole body, or throws a Failure.
 * @param {string} path
 * @param {RequestInit & {isWrite?: boolean, expected?: number[]}} options `expected` has the error
 *   statuses to return
 */
async function send(path, { isWrite = false, expected = [], ...options } = {}) {
  let response, bytes;
  try {
    response = await fetch(urlOf(path), { cache: 'no-store', ...options });
    bytes = new Uint8Array(await response.arrayBuffer());
  } catch {
    throw new Failure(0, '', isWrite);
  }
  if (!response.ok && !expected.includes(response.status)) {
    throw new Failure(response.status, new TextDecoder().decode(bytes), isWrite);
  }
  return { status: response.status, headers: response.headers, bytes };
}

/** @param {string} path @param {Parameters<typeof send>[1]} [options] @returns {Promise<any>} */
export async function fetchJson(path, options) {
  return JSON.parse(new TextDecoder().decode((await send(path, options)).bytes));
}

/** @param {string} path @param {object} body */
export const post = (path, body, isWrite = false) =>
  fetchJson(path, { method: 'POST', body: JSON.stringify(body), isWrite });

/**
 * Returns a scope as members of a request's body.
 * @param {Scope} scope
 */
export const membersOf = (scope) =>
  'key' in scope ? { key_b64: base64Of(scope.key) } : { prefix_b64: base64Of(scope.prefix) };

/**
 * A version stays a string, because it has 64 bits.
 * @param {string | null} tag
 */
const versionOf = (tag) => /\d+/.exec(tag ?? '')?.[0] ?? null;

/**
 * Reads a key. The version, the size and the bytes come from one response, so they belong together.
 * @param {Name} name
 * @param {{point?: string, bytesMax?: number}} options
 * @returns {Promise<Stored>}
 */
export async function read(name, { point, bytesMax = TEXT_BYTES_MAX } = {}) {
  const { status, headers, bytes } = await send(valuePath(name, point), {
    headers: { Range: `bytes=0-${bytesMax - 1}` },
    expected: [404, 416], // an empty value has no first byte
  });
  const part = status === 404 || status === 416 ? new Uint8Array() : bytes;
  const size = Number(headers.get('Content-Range')?.split('/')[1] ?? part.length);
  return {
    name,
    version: status === 404 ? null : versionOf(headers.get('ETag')),
    size,
    modifiedMs: Date.parse(headers.get('Last-Modified') ?? ''),
    bytes: part,
    text: size === part.length && size <= bytesMax ? textOf(part) : null,
  };
}

/** @param {Name} name @returns {Promise<KeyRecord>} */
export async function readRecord(name) {
  return (await post('/v1/read', { keys_b64: [base64Of(name)], meta_only: true })).records[0];
}

/**
 * Replaces the value that `base` has seen. The key keeps its mode, owner and expiry. Unlike fetch,
 * XMLHttpRequest reports the progress of an upload.
 * @param {Stored} base
 * @param {Blob} value
 * @param {{signal?: AbortSignal, onProgress?: (bytes: number) => void}} options
 * @returns {Promise<string | null>} the new version, or null if the key has changed since `base`
 */
export function write(base, value, { signal, onProgress } = {}) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open('PUT', urlOf(valuePath(base.name)));
    if (base.version === null) {
      request.setRequestHeader('If-None-Match', '*');
    } else {
      request.setRequestHeader('If-Match', `"${base.version}"`);
      request.setRequestHeader('Cairn-Ttl', 'keep');
    }
    request.upload.onprogress = (event) => onProgress?.(event.loaded);
    request.onloadend = () => {
      const { status, responseText } = request;
      if (status === 412) resolve(null);
      else if (status === 201 || status === 204) {
        resolve(versionOf(request.getResponseHeader('ETag')));
      } else reject(new Failure(status, responseText, true));
    };
    signal?.addEventListener('abort', () => request.abort());
    request.send(value);
  });
}

/**
 * Returns false if the key has changed since `base`.
 * @param {Stored} base
 */
export async function remove(base) {
  const headers = { 'If-Match': `"${base.version}"` };
  const options = { method: 'DELETE', headers, expected: [412], isWrite: true };
  return (await send(valuePath(base.name), options)).status !== 412;
}

/**
 * Lists changes, newest first, without those of internal keys.
 * @param {Scope} scope @param {number} limit
 * @returns {Promise<{changes: Change[], nextPage: string}>}
 */
export async function listChanges(scope, limit, page = '') {
  const result = await post('/v1/history', { ...membersOf(scope), limit, page });
  const changes = result.changes.filter((/** @type {Change} */ one) => !isInternal(nameOf(one)));
  return { changes, nextPage: result.next_page };
}

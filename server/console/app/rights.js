// What the user who signed in is allowed to do, so that pages offer nothing else. The server still decides about every request.

import { call } from './api.js';
import { me } from './route.js';

const known = new Map();
let everything = false;
let waiting = null;
const queriesMax = 200; // of one request

// setRootAccess is for the root account of the store, which is allowed to do everything.
export function setRootAccess(all) {
  everything = all;
  known.clear();
}

// can reports whether an action is allowed; action may also be a function that combines several answers. Calls at the same time share one request. If it fails, the result is true: the server still denies what is not allowed.
export function can(action, { bucket, key, prefix, user } = {}) {
  if (everything || me.status_only) return Promise.resolve(everything || action === 'cairn:GetStatus');
  if (typeof action === 'function') return action();
  const question = { action, bucket, key, prefix, user };
  const id = JSON.stringify(question);
  if (!known.has(id)) {
    if (!waiting || waiting.questions.length === queriesMax) {
      waiting = { questions: [] };
      const batch = waiting;
      batch.answer = Promise.resolve().then(async () => {
        waiting = null;
        return (await call('POST', 'allowed', { body: JSON.stringify(batch.questions) })).json();
      }).catch(() => null);
    }
    const at = waiting.questions.push(question) - 1;
    known.set(id, waiting.answer.then((all) => { if (!all) known.delete(id); return !all || all[at]; }));
    setTimeout(() => known.delete(id), 60000);
  }
  return known.get(id);
}

// allOf and anyOf combine permissions, each given as the arguments of can. The result is an action for can.
const answers = (list) => Promise.all(list.map((needs) => can(...needs)));
export const allOf = (...list) => async () => (await answers(list)).every(Boolean);
export const anyOf = (...list) => async () => (await answers(list)).some(Boolean);

// inFolder names a file that stands for all files of a folder.
export const inFolder = (bucket, prefix) => ({ bucket, key: prefix + 'file' });

// restorePermission is the action of restoring a deleted file: by removing its delete marker, or by copying its last version.
export const restorePermission = (at) => anyOf(['s3:DeleteObjectVersion', at], [allOf(['s3:GetObjectVersion', at], ['s3:PutObject', at])]);

// offer hides an element unless the user is allowed to perform its action. needs are the arguments of can.
export function offer(el, ...needs) {
  if (everything || !el || !needs.length) return el;
  el.hidden = true;
  can(...needs).then((yes) => { el.hidden = !yes; });
  return el;
}

// access returns the buckets and folders that a user can open.
export const access = async (as) => (everything && !as ? { all: true, places: [] } : (await call('GET', 'access' + (as ? '?as=' + encodeURIComponent(as) : ''))).json());

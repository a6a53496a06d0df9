// How full the quotas of buckets and accounts are.

import { h } from './dom.js';
import { lines, query } from './api.js';
import { badge } from './ui.js';
import { bytes, count, percent } from './format.js';
import { can } from './rights.js';
import { me } from './route.js';

export async function readLimits(subject) {
  const all = [];
  await lines('GET', 'limits?' + query(subject), (l) => { if (l.subject) all.push(l.subject); });
  return all;
}

const limitOf = (l, name) => l.limits[name] || l.inherited?.[name];
export const usedPart = (l, name) => l.used?.[name] / limitOf(l, name) || 0;

// describe shows those of limits that l has. Each has a name, a label and a format.
export const describe = (l, limits) => limits.filter(([name]) => limitOf(l, name)).map(([name, label, format]) => {
  const known = l.used && name in l.used;
  const part = usedPart(l, name);
  return h('div', null, `${label}: `, known && `${format(l.used[name])} of `, format(limitOf(l, name)), !l.limits[name] && ' (default)',
    part >= 0.9 && [' ', badge(percent(part), part >= 1 ? 'bad' : 'warn')]);
});

const quota = (l, title) => describe(l, [['size', title, bytes], ['objects', `${title} of files and versions`, count]]);

// quotasOf returns a map from buckets to the descriptions of their quotas, with that of their account under ''. It omits what the user can't view.
export async function quotasOf(buckets) {
  const found = new Map();
  const add = (l) => {
    const account = l.kind === 'account' && l.name === me.account ? l : l.shared;
    if (l.kind === 'bucket') found.set(l.name, quota(l, 'Quota'));
    if (account) found.set('', quota(account, 'Account’s quota'));
  };
  const subjects = buckets.length > 1 && await can('cairn:GetLimits') ? [{}] : buckets.slice(0, 50).map((bucket) => ({ bucket }));
  const allowed = await Promise.all(subjects.map((subject) => can('cairn:GetLimits', subject)));
  for (const subject of subjects.filter((_, i) => allowed[i])) (await readLimits(subject).catch(() => [])).forEach(add); // the files matter more than this error
  return found;
}

// The settings of a bucket. changes.js writes them: only what the user changed, and never over the change of another user.

import { h, fill, icon } from './dom.js';
import { admin, query } from './api.js';
import { all, one, parse, pretty, put, text } from './xml.js';
import { ask, badge, button, card, field, form, oops, panel, remark, say, shown, tabs, tick } from './ui.js';
import { Resource, changeForm, setting } from './changes.js';
import { go, link } from './route.js';
import { lifecycle } from './lifecycle.js';
import { notifications } from './notifications.js';
import { bytes, exactTime, plural } from './format.js';
import { can, offer } from './rights.js';

const parts = [['general', 'General'], ['lifecycle', 'Lifecycle'], ['events', 'Events'], ['access', 'Access'], ['website', 'Website']];

const redraw = () => dispatchEvent(new HashChangeEvent('hashchange'));

export async function page(at) {
  const now = parts.some(([p]) => p === at.params.tab) ? at.params.tab : 'general';
  const body = h('div');
  const el = h('div', { class: 'page narrow' }, h('div', { class: 'head' }, h('div', null, h('p', { class: 'quiet up' }, h('a', { href: link('b', at.name) }, icon('back'), ' ', shown(at.name))), h('h1', null, 'Settings'))),
    tabs('Settings', parts, now, (tab) => go('settings', at.name, { tab })), panel(now, body));
  const make = { general, lifecycle: (b) => seen('Lifecycle', () => lifecycle(b)), events: (b) => seen('Events', () => notifications(b)), access, website }[now];
  fill(body, await make(at.name));
  return el;
}

// seen returns the card of a setting. Without permission to view the setting, the card says so, and the rest of the page still works. Status 501 means that this store does not have the feature.
async function seen(title, make) {
  try { return await make(); } catch (err) {
    if (err.status === 501) return null;
    if (err.status !== 403) throw err;
    return card(title, remark('You don’t have permission to view this setting.'));
  }
}

const general = (bucket) => Promise.all([seen('Versioning', () => versioning(bucket)), seen('Object lock', () => defaultLock(bucket)), seen('Encryption', () => encryption(bucket)), seen('History', () => historyPeriod(bucket))]);

async function historyPeriod(bucket) {
  if (!await can('cairn:GetBucketHistory', { bucket })) return null;
  const resource = new Resource(async () => {
    const doc = await admin('GET', 'bucket/history?' + query({ bucket }));
    return { source: [doc.days, doc.next_days, doc.next_at].join(), doc };
  }, ({ doc }) => admin('POST', 'bucket/history?' + query({ bucket, days: doc.days })), 'cairn:ChangeBucketHistory', { bucket });
  const doc = await resource.load();
  return card('History', h('p', null, badge(doc.days ? plural(doc.days, 'day') : 'disabled', doc.days ? 'good' : ''), ' ',
    doc.size_unknown ? 'Its size is unknown.' : `It keeps ${plural(doc.versions, 'version')} (${bytes(doc.bytes)}).`, doc.since && ` It reaches back to ${exactTime(doc.since)}.`,
    doc.purged_through && ` Versions were purged up to ${exactTime(doc.purged_through)}.`, doc.next_at && ` A period of ${plural(doc.next_days, 'day')} begins on ${exactTime(doc.next_at)}.`),
  changeForm('history', resource, field('Keep overwritten and deleted objects for days', 'days', { type: 'number', min: '0', max: '3650', required: true, value: String(doc.next_at ? doc.next_days : doc.days),
    help: 'They take space, and you can’t delete them in the console. A shorter period, or 0, begins only after the present one has passed.' }),
  { days: (now, v) => { now.days = v; } }, { done: redraw }));
}

async function versioning(bucket) {
  const resource = setting({ bucket }, 'versioning', 'VersioningConfiguration');
  const state = text(await resource.load(), 'Status') || 'Off';
  const change = async (to) => {
    try {
      await resource.change((doc) => put(doc, 'Status', to));
      say('Saved');
      redraw();
    } catch (err) { oops(err); }
  };
  const on = state === 'Enabled';
  return card('Versioning', h('p', null, badge({ Enabled: 'enabled', Suspended: 'suspended', Off: 'disabled' }[state], on ? 'good' : ''), ' ',
    on ? 'The bucket keeps previous versions of overwritten and deleted objects, so you can restore them.' : 'Overwritten and deleted objects can’t be restored without history.'),
  offer(on ? button('Suspend versioning', () => ask('Suspend versioning?', 'Existing versions are kept. Objects that are overwritten or deleted from now on can’t be restored without history.', 'Suspend', () => change('Suspended')), { small: true })
    : button('Enable versioning', () => change('Enabled'), { kind: 'main', small: true }), ...resource.needs));
}

const modes = [['GOVERNANCE', 'Governance: users with special permission can delete objects'], ['COMPLIANCE', 'Compliance: no one can delete objects before the date']];

async function defaultLock(bucket) {
  const resource = setting({ bucket }, 'object-lock', 'ObjectLockConfiguration');
  const doc = await resource.load();
  if (text(doc, 'ObjectLockEnabled') !== 'Enabled') return null;
  const rule = 'Rule/DefaultRetention/';
  const years = one(doc, rule + 'Years');
  const period = (now, v) => {
    put(now, rule + 'Years', null);
    put(now, rule + 'Days', null);
    if (Number(v) > 0) {
      put(now, rule + 'Days', v);
      if (!one(now, rule + 'Mode')) put(now, rule + 'Mode', 'GOVERNANCE');
    } else {
      for (const r of all(now, 'Rule')) r.remove();
    }
  };
  return card('Object lock', changeForm('object-lock', resource, [h('p', null, 'Object lock protects new versions from deletion for a time.'),
    field('Protect new objects for days', 'days', { type: 'number', min: '0', max: '36500', value: years ? String(365 * Number(years.textContent)) : text(one(doc, 'Rule/DefaultRetention') || doc, 'Days') || '0', help: 'With 0, new objects are not protected automatically.' }),
    field('Mode', 'mode', { value: text(doc, rule + 'Mode') || 'GOVERNANCE', options: modes })], {
    days: period,
    mode: (now, v) => { if (one(now, 'Rule')) put(now, rule + 'Mode', v); else throw new Error('Enter for how many days new objects are protected.'); },
  }));
}

async function encryption(bucket) {
  const resource = setting({ bucket }, 'encryption', 'ServerSideEncryptionConfiguration');
  const doc = await resource.load();
  const rule = 'Rule/ApplyServerSideEncryptionByDefault/';
  const options = [['AES256', 'Keys of the store (SSE-S3)'], ['aws:kms', 'A key of the key service (SSE-KMS)']];
  if (!one(doc, 'Rule/BlockedEncryptionTypes')) options.unshift(['', 'Default of the store']);
  const how = one(doc, 'Rule') ? text(doc, rule + 'SSEAlgorithm') : '';
  const kms = h('div', { hidden: !how.startsWith('aws:kms') },
    field('Key', 'key', { value: one(doc, rule + 'KMSMasterKeyID')?.textContent || '', help: 'An ID, an ARN or alias/NAME. Leave it empty for the default key.' }),
    tick('Use a bucket key', 'bucketkey', { checked: one(doc, 'Rule/BucketKeyEnabled')?.textContent === 'true', help: 'Reduces the number of requests to the key service.' }));
  if (!options.some(([value]) => value === how) && how) options.push([how, how]);
  return card('Encryption', changeForm('encryption', resource, [
    field('Encrypt new objects with', 'how', { value: how, options, oninput: (e) => { kms.hidden = !e.target.value.startsWith('aws:kms'); } }), kms,
  ], {
    how: (now, v, controls) => {
      if (!v) { for (const r of all(now, 'Rule')) r.remove(); return; }
      put(now, rule + 'SSEAlgorithm', v);
      put(now, rule + 'KMSMasterKeyID', !kms.hidden && controls.key.value.trim() || null);
    },
    key: (now, v) => { if (!kms.hidden) put(now, rule + 'KMSMasterKeyID', v.trim() || null); },
    bucketkey: (now, v) => { if (!kms.hidden) put(now, 'Rule/BucketKeyEnabled', String(v)); },
  }));
}

const access = (bucket) => Promise.all([seen('Bucket policy', () => policy(bucket)), explain(bucket), seen('Public access', () => publicAccess(bucket)), seen('Requests from other websites (CORS)', () => cors(bucket))]);

async function policy(bucket) {
  const resource = setting({ bucket }, 'policy');
  const now = await resource.load();
  return [publicSwitch(bucket, resource, now, await otherWays(bucket)), card('Bucket policy', changeForm('policy', resource, [field('Policy in the JSON format of AWS', 'policy', {
    rows: now ? 14 : 6, class: 'code', value: now && JSON.stringify(JSON.parse(now), null, 2), placeholder: '{"Version": "2012-10-17", "Statement": […]}', help: 'Without a policy, only the owner and users with their own permissions have access.',
  })], {
    policy: (_, v) => {
      try { if (v.trim()) JSON.parse(v); } catch (err) { throw new Error(`The policy is not valid JSON: ${err.message}`); }
      return v.trim();
    },
  }, { done: redraw }))];
}

// otherWays names how clients without a key can reach a bucket, apart from its policy, as 'cairn bucket show' does.
async function otherWays(bucket) {
  const way = (name, found) => found.then((yes) => yes && name, () => `${name} (unknown)`);
  const text = async (sub) => await setting({ bucket }, sub).load() || '';
  return (await Promise.all([
    way('ACLs', text('ownershipControls').then((xml) => !xml.includes('BucketOwnerEnforced'))),
    way('website', text('website')),
    way('share links', can('cairn:GetShareLinks', { bucket }).then(async (yes) => (yes ? (await admin('GET', 'bucket/links?' + query({ bucket }))).links : Promise.reject()))),
  ])).filter(Boolean).join(', ');
}

// publicSwitch adds and removes the statement of 'cairn bucket public', and leaves the others as they are.
function publicSwitch(bucket, resource, source, others) {
  const doc = JSON.parse(source || '{"Version":"2012-10-17"}');
  const statements = [doc.Statement || []].flat();
  const open = statements.filter((s) => s.Effect === 'Allow' && (s.NotPrincipal || JSON.stringify(s.Principal).includes('"*"')));
  const own = open.find((s) => s.Sid === 'CairnPublicRead' && !s.Condition);
  const change = async () => {
    const Statement = own ? statements.filter((s) => s !== own) : [...statements, { Sid: 'CairnPublicRead', Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: `arn:aws:s3:::${bucket}/*` }];
    await resource.change(() => (Statement.length ? JSON.stringify({ ...doc, Statement }) : ''));
    say('Saved');
    redraw();
  };
  const control = tick('Anyone can download', 'public', { id: 'public', role: 'switch', checked: !!own, help: own ? `No key is needed for ${own.Resource}, unless public access is blocked.` : 'Makes all objects public.', onclick: (e) => {
    e.preventDefault(); // it shows what is stored
    if (own) change().catch(oops);
    else ask(`Make ${bucket} public?`, 'Anyone who can reach this store can then download every object whose name they know, without a key. That includes objects that you upload later.', 'Make public', change);
  } });
  can(...resource.needs).then((yes) => { control.firstChild.disabled = !yes; });
  const note = (text) => h('p', { class: 'note' }, icon('alarm'), text);
  return card('Public access', control, open.some((s) => s !== own) && note('Other statements of the policy below also allow requests without a key.'),
    others && note(`These can also allow requests without a key: ${others}.`));
}

const blocks = [
  ['BlockPublicPolicy', 'Reject public bucket policies', 'Policies that grant access to everyone can’t be saved, and share links stop.'],
  ['RestrictPublicBuckets', 'Ignore public bucket policies', 'An existing public policy grants access only to users of this account, and share links stop.'],
  ['BlockPublicAcls', 'Reject public ACLs', 'Uploads and ACLs that grant access to everyone are rejected.'],
  ['IgnorePublicAcls', 'Ignore public ACLs', 'Existing ACLs that grant access to everyone have no effect.'],
];

async function publicAccess(bucket) {
  const resource = setting({ bucket }, 'publicAccessBlock', 'PublicAccessBlockConfiguration');
  const doc = await resource.load();
  return card('Block public access', changeForm('public-access', resource, blocks.map(([name, label, help]) => tick(label, name, { checked: one(doc, name)?.textContent === 'true', help })),
    Object.fromEntries(blocks.map(([name]) => [name, (now, v) => put(now, name, String(v))]))));
}

// xmlText is a setter for a control that shows a whole configuration.
const xmlText = (_, v) => {
  if (v.trim() && parse(v.trim()).querySelector('parsererror')) throw new Error('This is not valid XML. Check that every element is closed.');
  return v.trim();
};

async function cors(bucket) {
  const resource = setting({ bucket }, 'cors', 'CORSConfiguration');
  const doc = await resource.load();
  const rules = doc.documentElement.childElementCount > 0;
  return card('Requests from other websites (CORS)', changeForm('cors', resource, [field('Rules in XML', 'cors', {
    rows: rules ? 12 : 7, class: 'code', value: rules ? pretty(doc) : '', placeholder: '<CORSConfiguration>\n  <CORSRule>\n    <AllowedOrigin>https://example.com</AllowedOrigin>\n    <AllowedMethod>GET</AllowedMethod>\n  </CORSRule>\n</CORSConfiguration>',
  })], { cors: xmlText }));
}

// explain shows whether a user is allowed to do something, and why.
function explain(bucket) {
  const answer = h('div', { role: 'status' });
  return offer(card('Check permissions', form([h('div', { class: 'fields' },
    field('User', 'as', { required: true, placeholder: 'user, role ARN or anonymous' }),
    field('Action', 'action', { value: 's3:GetObject', options: [['s3:GetObject', 'read'], ['s3:PutObject', 'write'], ['s3:DeleteObject', 'delete'], ['s3:ListBucket', 'list'], ['s3:PutBucketPolicy', 'change the policy']] }),
    field('Object', 'key', { placeholder: 'folder/file' })), answer], 'Check', async (v) => {
    const on = bucket + (v.action.includes('Bucket') ? '' : '/' + (v.key || 'any'));
    const e = await admin('GET', 'auth/explain?' + query({ as: v.as, action: v.action, resource: on }));
    fill(answer, h('p', { class: 'note' }, badge(e.allowed ? 'allowed' : 'denied', e.allowed ? 'good' : 'bad'), ' ', e.why));
  })), 'cairn:ExplainAccess');
}

const website = (bucket) => seen('Website', async () => {
  const resource = setting({ bucket }, 'website', 'WebsiteConfiguration');
  const doc = await resource.load();
  const on = doc.documentElement.childElementCount > 0;
  if (one(doc, 'RedirectAllRequestsTo')) return card('Website', changeForm('website-xml', resource, [field('Configuration in XML', 'xml', { rows: 14, class: 'code', value: pretty(doc) })], { xml: xmlText }));
  const rules = one(doc, 'RoutingRules');
  return card('Website', h('p', null, 'The server can publish this bucket as a website if it runs with ', h('code', null, '--website-listen'), '. The bucket policy determines who can read the objects.'), changeForm('website', resource, [
    tick('Publish as a website', 'on', { checked: on }),
    field('Index page', 'index', { value: on ? text(doc, 'IndexDocument/Suffix') : 'index.html', help: 'The name of the page that represents a folder.' }),
    field('Error page', 'error', { value: one(doc, 'ErrorDocument/Key')?.textContent || '', help: 'Shown if a page does not exist.' }),
    rules && remark('The routing rules of this website stay as they are.'),
  ], {
    on: (now, v, controls) => { if (v) put(now, 'IndexDocument/Suffix', controls.index.value); else now.documentElement.replaceChildren(); },
    index: (now, v, controls) => { if (controls.on.checked) put(now, 'IndexDocument/Suffix', v); },
    error: (now, v, controls) => { if (controls.on.checked) put(now, 'ErrorDocument/Key', v || null); },
  }));
});

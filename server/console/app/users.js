// Users, their keys and their permissions.

import { h, fill, icon } from './dom.js';
import { admin, call, iam, lines, query, s3xml } from './api.js';
import { all, decode, text } from './xml.js';
import { ask, badge, button, card, copy, copyable, dialog, empty, factList, field, form, heading, menu, oops, remark, say, shown, tick, titled } from './ui.js';
import { changeForm, Resource } from './changes.js';
import { ago, plural } from './format.js';
import { access, allOf, anyOf, can, offer } from './rights.js';
import { placeLink, rightsIn } from './buckets.js';
import { createUserPolicy, editUserPolicy, iamName, managedPolicies } from './policies.js';
import { go, link, me } from './route.js';

const path = (name) => 'users/' + encodeURIComponent(name);

// changing is the action for can of changing a user through the admin API, which also needs an action of IAM.
const changing = (action, user) => allOf(['cairn:ChangeUsers'], [action, { user }]);

export async function page(at) {
  if (at.name) return one(at.name);
  const box = h('div');
  const create = () => offer(button('Create user', () => add(draw), { kind: 'main', icon: 'plus' }), changing('iam:CreateUser', 'new'));
  const draw = async () => {
    const users = [], accounts = [];
    await lines('GET', 'users', (l) => { if (l.user) (l.user.account_itself ? accounts : users).push(l.user); });
    fill(box, heading('Users', remark(plural(users.length, 'user')), users.length > 0 && create()),
      accounts.map(accountKeys), users.length === 0 ? empty('users', 'No users yet', 'Create a user for each person or program, with access to only the buckets that they need.', create())
        : h('table', { class: 'list', aria: { label: 'Users' } }, h('thead', null, h('tr', null, ['Name', 'Credentials'].map((t) => h('th', { scope: 'col' }, t)), h('th', { scope: 'col', class: 'wide-only' }, 'Created'), h('th', { scope: 'col' }, h('span', { class: 'off-screen' }, 'Actions')))),
          h('tbody', null, users.map((u) => h('tr', null, h('th', { scope: 'row' }, h('a', { class: 'with-icon', href: link('users', u.name) }, icon('users'), shown(u.name)), u.account !== 'root' && [' ', badge(u.account)], (u.disabled || u.suspended || u.blocked) && [' ', offBadge(u)]),
            h('td', null, credentialsOf(u)), h('td', { class: 'wide-only' }, ago(u.created)), h('td', { class: 'end' }, actions(u, draw)))))));
  };
  const [policies] = await Promise.all([can('iam:ListPolicies').then((yes) => yes && managedPolicies()).catch(oops), draw()]);
  return h('div', { class: 'page' }, box, policies);
}

const accountKeys = ({ account, keys }) => h('p', null, `Further keys with all permissions of the account ${account}: `,
  keys.map((k) => k.access_key + (k.enabled ? '' : ' (disabled)')).join(', '), '. To end one, run ', h('code', null, 'cairn user revoke KEY'), '.');

const offBadge = (u) => badge(u.disabled ? 'disabled' : u.blocked || 'suspended with its user', 'warn');

function credentialsOf({ keys = [], has_password: hasPassword, dn }) {
  const off = keys.filter((k) => !k.enabled).length;
  return [dn && 'Directory', hasPassword && 'Password', keys.length > off && plural(keys.length - off, 'key'), off > 0 && plural(off, 'disabled key')].filter(Boolean).join(', ') || 'None';
}

const actions = ({ name, disabled, dn }, draw, deleted = draw) => menu(`Actions for ${name}`, [
  { label: 'Create key', icon: 'plus', act: () => key(name, draw), needs: [changing('iam:CreateAccessKey', name)] },
  !dn && { label: 'Set password', icon: 'lock', act: () => password(name, draw), needs: ['iam:CreateLoginProfile', { user: name }] },
  disabled ? { label: 'Enable user', icon: 'check', act: () => change('POST', path(name) + '/enable', `${name} is enabled`, draw), needs: [changing('iam:UpdateAccessKey', name)] }
    : { label: 'Disable user', icon: 'close', needs: [changing('iam:UpdateAccessKey', name)], act: () => ask(`Disable ${name}?`,
      'The user’s keys, password, service accounts and replication rules stop working until you enable the user. Sessions and share links end permanently.', 'Disable user', () => change('POST', path(name) + '/disable', `${name} is disabled`, draw)) },
  { label: 'Delete user', icon: 'trash', bad: true, needs: [changing('iam:DeleteUser', name)], act: () => ask(`Delete ${name}?`, 'All keys of this user stop working immediately.', 'Delete user', async () => { await admin('DELETE', path(name)); say(`${name} deleted`); await deleted(); }) },
]);

async function change(method, what, done, draw) {
  try { await admin(method, what); say(done); await draw(); } catch (err) { oops(err); }
}

// consoleAddress includes the path prefix of a proxy.
const consoleAddress = () => location.origin + location.pathname;

// invitation shows what a person needs to sign in.
function invitation(login) {
  const facts = [['Console', consoleAddress()], ['User', login.user], ['Password', login.password]];
  return [h('h3', null, 'Signing in'), factList(facts.map(([name, value]) => [name, copyable(value)])),
    remark('The password is shown only now, and must be changed at the first sign-in.',
      /^(localhost$|127\.|\[::1\])/.test(location.hostname) && ' This address works only on this computer: give others the name of the server.'),
    button('Copy sign-in details', () => copy(facts.map((f) => f.join(': ')).join('\n')), { small: true, icon: 'copy' })];
}

// showKeys shows new keys. use explains how to use them, and next is what the administrator can do afterwards.
export function showKeys(k, { title = `Keys of ${k.user}`, use, next } = {}) {
  dialog(title, (d) => [h('p', null, 'Copy the secret key now. It is never shown again.'),
    factList([['Access key', copyable(k.access_key)], ['Secret key', copyable(k.secret_key)], ['Endpoint', copyable(k.endpoint)], ['Region', k.region]]),
    /\/\/(localhost\b|127\.|\[::1\])/.test(k.endpoint) && remark('This endpoint works only on the server itself: set the public address with cairn public-url.'),
    use || remark(k.disabled ? `This key is disabled, because ${k.user} is.` : `${k.user} can sign in at ${consoleAddress()} with the same keys.`),
    h('footer', null, next && button(next[0], () => { d.close(); next[1](); }), button('Done', () => d.close(), { kind: 'main' }))]);
}

async function key(name, draw) {
  try { showKeys(await admin('POST', path(name) + '/keys')); await draw(); } catch (err) { oops(err); }
}

function password(name, draw) {
  dialog(`Password of ${name}`, (d) => form([h('p', null, `${name} signs in at ${consoleAddress()} with the password, and must change it the first time.`), field('Password', 'password', { type: 'password', autocomplete: 'new-password', required: true, minlength: '8' })], 'Set password', async (v) => {
    const set = (action) => iam(action, { UserName: name, Password: v.password, PasswordResetRequired: 'true' });
    await set('CreateLoginProfile').catch((err) => { if (err.code !== 'EntityAlreadyExists') throw err; return set('UpdateLoginProfile'); });
    say('Password set');
    await draw();
  }, { dialog: d }));
}

export const bucketNames = async () => all(await s3xml('GET', {}), 'Buckets/Bucket').map((b) => text(b, 'Name'));

// folderOf returns the prefix of the folder that the user typed: client-01 and /client-01 both mean client-01/, which does not include client-010/.
const folderOf = (typed) => { const name = typed.trim().replace(/^\/+|\/+$/g, ''); return name && name + '/'; };

// accessFields returns fields for a bucket, or a folder in it, and the permissions. They suggest existing folders and describe the access that will be granted.
function accessFields(buckets, first) {
  const note = h('p', { class: 'help', role: 'status' });
  const list = h('datalist', { id: 'folders' });
  const fields = h('div', null, field('Bucket', 'bucket', { value: first || buckets[0], options: buckets.map((b) => [b, b]) }),
    field('Permissions', 'write', { value: '', options: [['', 'Read only'], ['1', 'Read, upload and delete']] }),
    field('Only in this folder', 'prefix', { list: 'folders', help: 'Leave it empty for the whole bucket.', autocapitalize: 'none', spellcheck: 'false' }), list, note);
  const at = (name) => fields.querySelector('[name=' + name + ']');
  const tell = () => {
    const folder = folderOf(at('prefix').value);
    fill(note, folder ? 'Grants access to the folder' : 'Grants access to all of', ' ', h('code', null, `${at('bucket').value}/${folder}`), '.');
  };
  const folders = async () => {
    const doc = await s3xml('GET', { bucket: at('bucket').value, ask: { 'list-type': 2, delimiter: '/', 'encoding-type': 'url', 'max-keys': 200 } });
    fill(list, all(doc, 'CommonPrefixes/Prefix').map((p) => h('option', { value: decode(p.textContent) })));
  };
  fields.addEventListener('input', tell);
  at('bucket').addEventListener('change', () => folders().catch(() => fill(list)));
  tell();
  folders().catch(() => {}); // suggestions only
  return fields;
}

async function add(draw) {
  let buckets = [];
  try { buckets = await bucketNames(); } catch (err) { oops(err); return; }
  if (!buckets.length) { say('Create a bucket first. Then you can create a user with access to it.', { bad: true }); return; }
  const passwords = await can(allOf(['iam:CreateLoginProfile', { user: 'new' }], ['iam:UpdateLoginProfile', { user: 'new' }]));
  dialog('Create user', (d) => form([
    field('Name', 'name', { required: true, autocapitalize: 'none', spellcheck: 'false' }), accessFields(buckets),
    passwords && tick('Create a password for the console', 'password', { checked: true, help: 'For a person. A program needs only the keys.' }),
  ], 'Create user', async (v) => {
    const k = await admin('POST', 'users', JSON.stringify({ name: iamName(v.name, 64), bucket: v.bucket, prefix: folderOf(v.prefix), write: !!v.write }));
    const use = v.password && await admin('POST', path(k.user) + '/password').then(invitation, // the keys must be shown even if this fails
      (err) => h('p', { class: 'problem' }, `The user has no password yet: ${err.message}`));
    d.close();
    showKeys(k, { title: `Credentials of ${k.user}`, use, next: ['Show permissions', () => go('users', k.user)] });
    await draw();
  }, { dialog: d }));
}

const policyNames = async (u) => Object.keys((await admin('GET', path(u.name))).policies || {});

// grant gives a user access to another bucket or folder, with a policy of its own.
async function grant(u, draw) {
  let buckets = [];
  try { buckets = await bucketNames(); } catch (err) { oops(err); return; }
  dialog(`Add access for ${u.name}`, (d) => form([accessFields(buckets)], 'Add access', async (v) => {
    const { policy } = await (await call('GET', 'policy?' + query({ bucket: v.bucket, prefix: folderOf(v.prefix), write: v.write || undefined }))).json();
    const names = await policyNames(u);
    let name = 'bucket-' + v.bucket;
    for (let n = 2; names.includes(name); n++) name = 'bucket-' + v.bucket + '-' + n;
    await iam('PutUserPolicy', { UserName: u.name, PolicyName: name, PolicyDocument: policy }).catch(async (err) => {
      if (err.code !== 'LimitExceeded') throw err;
      // The user's own policies have room for about two folders. Attached ones do not count for that.
      const PolicyArn = (await iam('CreatePolicy', { PolicyName: `${u.name}-${v.bucket.slice(0, 50)}-${Date.now().toString(36)}`, PolicyDocument: policy })).querySelector('Arn').textContent;
      await iam('AttachUserPolicy', { UserName: u.name, PolicyArn }).catch(async (full) => {
        await iam('DeletePolicy', { PolicyArn });
        throw new Error(`${full.message}. Give access to a parent folder or through a group instead.`);
      });
    });
    say('Access added');
    await draw();
  }, { dialog: d }));
}

const inAccount = (u) => u.account === me.account;

// permissions are the groups and managed policies of a user.
const permissions = (name) => new Resource(async () => {
  const { groups, attached } = await admin('GET', path(name));
  const doc = { groups: groups || [], attached: attached || [] };
  return { source: JSON.stringify(doc), doc, before: structuredClone(doc) };
}, async ({ doc, before }) => {
  const each = async (now, old, action, params) => { for (const v of now.filter((n) => !old.includes(n))) await iam(action, { UserName: name, ...params(v) }); };
  await each(doc.groups, before.groups, 'AddUserToGroup', (GroupName) => ({ GroupName }));
  await each(before.groups, doc.groups, 'RemoveUserFromGroup', (GroupName) => ({ GroupName }));
  await each(doc.attached, before.attached, 'AttachUserPolicy', (PolicyArn) => ({ PolicyArn }));
  await each(before.attached, doc.attached, 'DetachUserPolicy', (PolicyArn) => ({ PolicyArn }));
}, anyOf(['iam:AttachUserPolicy', { user: name }], ['iam:PutUserPolicy', { user: name }], ['iam:AddUserToGroup']));

const short = (arn) => arn.split('/').at(-1);
const member = (list, v, on) => (on ? [...list, v] : list.filter((m) => m !== v));

async function permissionForm(u, draw) {
  const resource = permissions(u.name);
  const names = async (action, list, of) => all(await iam(action, { MaxItems: '1000' }), action + 'Result/' + list + '/member').map((m) => text(m, of));
  const [now, groups, policies] = await Promise.all([resource.load(), names('ListGroups', 'Groups', 'GroupName'), names('ListPolicies', 'Policies', 'Arn')]);
  const others = policies.filter((p) => !now.attached.includes(p));
  return changeForm('user-permissions', resource, [
    groups.length > 0 && h('fieldset', null, h('legend', null, 'Groups'), groups.map((g) => tick(g, 'group-' + g, { checked: now.groups.includes(g) }))),
    now.attached.length > 0 && h('fieldset', null, h('legend', null, 'Policies'), now.attached.map((p) => tick(short(p), 'policy-' + p, { checked: true }))),
    field('Add policy', 'add', { value: '', options: [['', 'None'], ...others.map((p) => [p, short(p)])] }),
  ], {
    add: (doc, v) => { if (v) doc.attached = member(doc.attached, v, true); },
    ...Object.fromEntries(groups.map((g) => ['group-' + g, (doc, on) => { doc.groups = member(doc.groups, g, on); }])),
    ...Object.fromEntries(now.attached.map((p) => ['policy-' + p, (doc, on) => { doc.attached = member(doc.attached, p, on); }])),
  }, { done: draw, extra: offer(button('Create group', () => createGroup(policies, draw), { icon: 'plus' }), 'iam:CreateGroup') });
}

function createGroup(policies, draw) {
  dialog('Create group', (d) => form([field('Name', 'name', { required: true, autocapitalize: 'none', spellcheck: 'false' }),
    field('Policy', 'policy', { value: '', options: [['', 'None'], ...policies.map((p) => [p, short(p)])], help: 'All members of the group get the permissions of this policy.' })], 'Create group', async (v) => {
    const GroupName = iamName(v.name);
    await iam('CreateGroup', { GroupName });
    if (v.policy) await iam('AttachGroupPolicy', { GroupName, PolicyArn: v.policy });
    say('Group created');
    await draw();
  }, { dialog: d }));
}

// one is the page of one user: keys, permissions, and what the user sees in the console.
async function one(name) {
  const box = h('div');
  const draw = async () => {
    const u = await admin('GET', path(name));
    const [explains, mine] = await Promise.all([can('cairn:ExplainAccess'), inAccount(u) && can(allOf(['iam:ListGroups'], ['iam:ListPolicies']))]);
    fill(box, h('div', { class: 'head' }, h('div', null, h('p', { class: 'quiet up' }, h('a', { href: link('users') }, icon('back'), ' Users')), h('h1', null, shown(name)), remark((u.disabled || u.suspended || u.blocked) && [offBadge(u), ' '], h('code', null, u.arn))), actions(u, draw, () => go('users'))),
      await preview(u, draw, explains).catch((err) => card('Access', h('p', { class: 'problem' }, err.message))),
      passwordCard(u, draw),
      card('Keys', keyList(u, draw)),
      mine && await permissionForm(u, draw).then((f) => card('Groups and policies', f), (err) => card('Groups and policies', remark(err.message))));
  };
  await draw();
  return h('div', { class: 'page narrow' }, box);
}

// preview shows the policies of the user and, with explains, the buckets and folders that the user sees after signing in.
async function preview(u, draw, explains) {
  const sees = explains ? await access(u.arn) : { places: [] };
  const own = Object.entries(u.policies || {});
  return card('Access', explains && h('p', null, sees.all ? `${u.name} sees all buckets in the console.` : sees.places.length ? `${u.name} sees this in the console:` : `${u.name} doesn’t have access to any bucket.`),
    sees.places.length > 0 && h('ul', { class: 'plain-list' }, sees.places.map((p) => h('li', null, h('div', null, placeLink(p)), h('span', { class: 'quiet' }, rightsIn(p))))),
    inAccount(u) && offer(h('div', { class: 'row' }, button('Add access', () => grant(u, draw), { small: true, icon: 'plus' }),
      button('Create policy', () => createUserPolicy(u.name, () => policyNames(u), draw), { small: true })), 'iam:PutUserPolicy', { user: u.name }),
    own.map(([n, doc]) => h('details', null, h('summary', null, `Policy ${n}`), h('pre', { tabindex: '0' }, JSON.stringify(JSON.parse(doc), null, 2)),
      inAccount(u) && offer(button(`Edit policy ${n}`, () => editUserPolicy(u.name, n, draw), { small: true }), allOf(['iam:GetUserPolicy', { user: u.name }], ['iam:PutUserPolicy', { user: u.name }])), ' ',
      inAccount(u) && offer(button(`Delete policy ${n}`, () => ask(`Delete policy ${n}?`, `${u.name} immediately loses what it allows, and may gain what it denies.`, 'Delete policy', async () => {
      await iam('DeleteUserPolicy', { UserName: u.name, PolicyName: n });
      say('Policy deleted');
      await draw();
    }), { small: true, kind: 'danger' }), 'iam:DeleteUserPolicy', { user: u.name }))));
}

function passwordCard(u, draw) {
  const remove = () => ask('Remove the password?', `${u.name} can no longer sign in with it, and sessions that began with it end. The keys keep working.`, 'Remove password', async () => {
    await iam('DeleteLoginProfile', { UserName: u.name });
    say('Password removed');
    await draw();
  });
  return card('Password', h('p', null, u.has_password ? `${u.name} has a password for the console at ${consoleAddress()}` : `${u.name} has no password.`),
    inAccount(u) && h('div', { class: 'row' }, offer(button(u.has_password ? 'Change password' : 'Set password', () => password(u.name, draw), { small: true }), 'iam:CreateLoginProfile', { user: u.name }),
      u.has_password && offer(button('Remove password', remove, { small: true, kind: 'danger' }), 'iam:DeleteLoginProfile', { user: u.name })));
}

const keyList = (u, draw) => [(u.keys || []).length === 0 ? h('p', null, 'None') : h('ul', { class: 'plain-list' }, u.keys.map((k) => h('li', null, titled([h('code', null, k.access_key), ' ', k.enabled && !u.suspended ? badge('enabled', 'good') : badge(k.enabled ? 'suspended' : 'disabled')], k.used ? `last used ${ago(k.used)}` : 'never used'),
  h('div', { class: 'row' }, offer(button(k.enabled ? 'Disable' : 'Enable', () => change('POST', path(u.name) + (k.enabled ? '/disable?key=' : '/enable?key-only=true&key=') + k.access_key, u.disabled ? 'Saved. The user is still disabled' : 'Saved', draw), { small: true }), changing('iam:UpdateAccessKey', u.name)),
    offer(button('Delete', () => ask('Delete this key?', 'Programs that use it lose access immediately.', 'Delete key', async () => { await admin('DELETE', path(u.name) + '?key=' + k.access_key); say('Key deleted'); await draw(); }), { small: true, kind: 'danger' }), changing('iam:DeleteAccessKey', u.name)))))),
offer(button('Create key', () => key(u.name, draw), { small: true, icon: 'plus' }), changing('iam:CreateAccessKey', u.name))];

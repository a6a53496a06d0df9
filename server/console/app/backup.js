// Backup: the buckets of the backup and of tiers, and their rounds. Each listing costs requests at the providers, so the page
// loads only when the user asks for it.

import { h, fill, icon } from './dom.js';
import { admin } from './api.js';
import { button, card, copyable, empty, factList, heading, oops, remark, table, titled } from './ui.js';
import { ago, bytes, count, plural, span, when } from './format.js';

const shownMax = 100; // rounds that a table adds at a time

export async function page() {
  const box = h('div');
  const draw = async () => {
    const buckets = await admin('GET', 'backup/offsite') || [];
    const lists = buckets.length && admin('GET', 'backup/rounds'); // a slow provider must not hide the settings
    fill(box, !buckets.some((b) => b.schedule) && start(), buckets.map((b) => bucket(b, lists)));
  };
  await draw();
  return h('div', { class: 'page' }, heading('Backup', null, button('Refresh', () => draw().catch(oops), { icon: 'refresh' })), box);
}

const start = () => empty('history', 'Backups are off', 'To back up the store to a bucket at another provider, run these commands.',
  h('div', null, [
    'cairn site add cloud --kind s3 --endpoint URL --access-key KEY --secret-key-file FILE',
    'cairn backup start cloud/BUCKET --wait',
  ].map((command) => h('p', null, copyable(command, 'Copy command')))));

const problem = (text) => text && h('span', { class: 'problem' }, text);

function bucket(b, lists) {
  const { schedule, running, policy = {} } = b;
  const noRisk = b.backup ? 'No known risk' : 'Not checked yet';
  const rounds = h('div', null, remark('Loading…'));
  const failed = (why) => fill(rounds, problem(`Can’t list the rounds: ${why}`));
  lists.then((all) => {
    const list = all.find((l) => l.location === b.location);
    if (list?.error) failed(list.error);
    else if (list?.rounds.length) drawRounds(rounds, list, shownMax);
    else fill(rounds, list && remark('No rounds'));
  }, (err) => failed(err.message));
  return card(b.location, factList([
    ['Backup', schedule ? `Every ${span(schedule.every_seconds)}` : b.backup && 'Stopped'],
    ['Retention', schedule && plural(schedule.keep_days, 'day')],
    ['Left out', schedule?.without?.join(', ')],
    ['Tier for', b.classes?.join(', ')],
    ['Needed by', b.needed_by?.join(', ')],
    ['Next round', schedule && b.held && 'Waits for cairn confirm'],
    ['Running round', running && `Began ${ago(running.began)}, ${bytes(running.uploaded_bytes)} uploaded`],
    ['Last error', problem(b.round_failure?.why)],
    ['Lost files', problem(b.lost_round && `The provider has lost files of round ${b.lost_round.name}.`)],
    ['Expiry rule', problem(policy.expiry && `The provider will delete files (${policy.expiry}). Remove that rule.`)],
    ['Old versions', problem(policy.hoards && 'Never freed. Give the bucket a rule that expires noncurrent versions.')],
    ['Store’s key', schedule && (policy.exposure ? problem(`Could destroy the backup, because ${policy.exposure}.`) : noRisk)],
  ]), rounds);
}

// drawRounds shows the latest n rounds. The server opens only the latest ones, and the others have no figures.
function drawRounds(box, list, n) {
  const older = () => { drawRounds(box, list, n + shownMax); box.querySelector('button')?.focus(); };
  fill(box, h('div', { class: 'rounds' }, table(`Rounds in ${list.location}`, ['Round', 'As of', 'Objects', 'Size', 'State'],
    list.rounds.slice(-n).reverse().map((r) => [
      r.name, titled(ago(r.began || r.ended), r.began ? when(r.began) : `before ${when(r.ended)}`),
      r.began ? count(r.versions) : '–', r.began ? bytes(r.bytes) : '–',
      r.state === 'complete' ? h('span', { class: 'with-icon' }, icon('check'), r.state) : r.state,
    ]))), list.rounds.length > n && button(`Show older rounds (${count(list.rounds.length - n)})`, older));
}

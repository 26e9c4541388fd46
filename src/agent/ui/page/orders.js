// The buttons, the login, and the dialog that shows the agent's checks before an action is confirmed.
import { loggedIn, logIn, logOut, send } from './api.js';
import { conditionItem } from './conditions.js';
import { carryOut, forgetActions } from './results.js';
import { make, say } from './words.js';

const CHECK_TIMEOUT = 30000;
const READING_TIME = 700;  // longer than a double click, whose second half would land on the dialog
const byId = id => document.getElementById(id);
let latest = null;  // picture
let question = null;  // {order, warnings, openedAt} of the open dialog

// Resolves to {refusals, warnings}, or to {error} if the agent did not perform the check.
async function check({ kind, member }) {
  const answer = await send('POST', 'pgdba/check', { action: kind, ...(member ? { member } : {}) }, CHECK_TIMEOUT);
  if (answer.ok && Array.isArray(answer.json?.refusals) && Array.isArray(answer.json.warnings)) return answer.json;
  return { error: answer.status === 0 ? say('no_response') : answer.text || `HTTP ${answer.status}` };
}

function showChecking() {
  byId('confirm-do').disabled = true;
  byId('confirm-state').textContent = say('checking');
}

function showCheck(asked, { error, refusals = [], warnings = [] }, changed) {
  const { kind, cost, member } = asked.order;
  const possible = !error && refusals.length === 0;
  const promise = cost === 'switchover' && warnings.length === 0 ? ` ${say('no_loss')}` : '';
  asked.warnings = warnings;
  byId('confirm-cost').textContent = possible ? say(`cost_${cost}`, { member }) + promise : '';
  byId('confirm-findings').replaceChildren(...(possible ? warnings.map(one => conditionItem(one, 'warning')) : refusals.map(one => conditionItem(one, 'refusal'))));
  byId('confirm-state').textContent = error ? say('check_failed', { text: error }) : !possible ? say('not_possible') : changed ? say('new_warning') : '';
  byId('confirm-do').textContent = warnings.length > 0 ? say('anyway', { action: say(kind) }) : say(kind);
  byId('confirm-do').hidden = !possible;
  if (possible) setTimeout(() => { if (question === asked) byId('confirm-do').disabled = false; }, READING_TIME);
}

async function ask(order) {
  const asked = question = { order, warnings: [], openedAt: Date.now() };
  byId('confirm-title').textContent = say(`do_${order.kind}`, order);
  byId('confirm-cost').textContent = '';
  byId('confirm-findings').replaceChildren();
  byId('confirm-do').textContent = say(order.kind);
  byId('confirm-do').hidden = false;
  showChecking();
  byId('confirm').showModal();
  const found = await check(order);
  if (question === asked) showCheck(asked, found, false);
}

// The cluster may have changed while the dialog was open.
async function confirm() {
  const asked = question;
  showChecking();
  const found = await check(asked.order);
  if (question !== asked || !byId('confirm').open) return;
  const isNew = warning => !asked.warnings.some(known => known.text === warning.text);
  if (found.error || found.refusals.length > 0 || found.warnings.some(isNew)) { showCheck(asked, found, true); return; }
  closeQuestion();
  carryOut(asked.order, latest);
}

export function closeQuestion() {
  question = null;
  byId('confirm').close();
}

function button(kind, member, request, cost = kind) {
  const made = make('button', { type: 'button', 'data-order': kind, ...(member ? { 'aria-label': `${say(kind)}: ${member}` } : {}) }, say(kind));
  made.onclick = () => ask({ kind, member, request, cost });
  return made;
}

export const allowed = picture => !picture.login || loggedIn();

export function ordersFor(picture, { name }) {
  const path = `ui/members/${encodeURIComponent(name)}`;
  const restart = button('restart', name, ['POST', `${path}/restart`, {}]);
  if (name === picture.leader) return [restart];
  return [button('switchover', name, ['POST', 'switchover', { leader: picture.leader, candidate: name }], picture.standby_cluster ? 'standby' : 'switchover'), restart,
    button('reinitialize', name, ['POST', `${path}/reinitialize`, {}])];
}

export const clusterOrders = picture => [button(picture.pause ? 'resume' : 'pause', '', ['PATCH', 'config', { pause: picture.pause ? null : true }])];

export function prepareDialogs(changed) {
  byId('confirm-cancel').onclick = () => { if (!question || Date.now() > question.openedAt + READING_TIME) closeQuestion(); };
  byId('confirm').querySelector('form').onsubmit = event => {
    event.preventDefault();
    if (question && !byId('confirm-do').disabled) confirm();
  };
  const dialog = byId('login'), form = dialog.querySelector('form');
  byId('login-cancel').onclick = () => dialog.close();
  byId('account').onclick = () => {
    if (loggedIn()) { logOut(); forgetActions(); changed(); return; }
    byId('login-problem').textContent = '';
    form.reset();
    dialog.showModal();
  };
  form.onsubmit = async event => {
    event.preventDefault();
    const answer = await logIn(form.user.value, form.password.value);
    if (!answer.ok) { byId('login-problem').textContent = say('wrong_password', { text: answer.status === 0 ? say('no_response') : answer.text }); return; }
    form.reset();
    dialog.close();
    changed();
  };
}

// `picture` is null while there is no current one.
export function drawAccount(picture) {
  latest = picture;
  byId('account').hidden = !picture?.login;
  byId('account').textContent = loggedIn() ? say('log_out') : say('log_in');
}

// Listens to one member while somebody looks, and shows each picture that it sends.
import { conditionItem } from './conditions.js';
import { drawCurves, keep } from './curves.js';
import { link, listen, stopListening } from './events.js';
import { drawFilm, fetchFilm } from './film.js';
import { allowed, closeQuestion, clusterOrders, drawAccount, ordersFor, prepareDialogs } from './orders.js';
import { drawParts } from './parts.js';
import { drawPicture, roleText } from './picture.js';
import { drawResults, followActions, followsAction } from './results.js';
import { bytes, clock, has, make, say, seconds, situationText, speak, stateText, switchLanguage } from './words.js';

const HEALTH = { healthy: 'good', paused: 'warn', degraded: 'warn', critical: 'bad', unknown: 'bad' };
const COLUMNS = ['role', 'state', 'follows', 'lag', 'timeline'];
const byId = id => document.getElementById(id);
let picture = null, filmShown = null, shownOrders = '';

function put(id, text, kind = '') {
  const element = byId(id);
  // A screen reader says again what is written again.
  if (element.textContent !== text) element.textContent = text;
  element.className = kind;
}

function drawHead() {
  byId('scope').textContent = picture.scope;
  document.title = `${picture.scope} – pgdba`;
  const health = picture.health in HEALTH ? picture.health : 'unknown';
  put('health', say(`health_${health}`), HEALTH[health]);
  const { leader, leader_since: since } = picture;
  put('since', !leader ? say(picture.stale ? 'leader_unknown' : 'nobody_leads') : since ? say('leads_since', { leader, time: clock(since) }) : say(picture.standby_cluster ? 'leads_standby' : 'leads', { leader }));
  const notes = [picture.stale && say('stale', picture), picture.pause && say('paused'), picture.scheduled_switchover && say('scheduled', { time: clock(picture.scheduled_switchover) })].filter(Boolean);
  const conditions = (picture.conditions ?? []).filter(condition => condition.severity !== 'note');
  byId('problems').replaceChildren(...notes.map(note => make('li', {}, note)), ...conditions.map(condition => conditionItem(condition)));
  put('source', say('source', { member: picture.member, time: clock(picture.at) }));
}

function lagText(member) {
  if (member.name === picture.leader) return '';
  return member.lag_bytes == null ? say('unknown') : `${bytes(member.lag_bytes)}, ${seconds(member.lag_seconds)}`;
}

// Buttons are only made anew when other ones are due, so that one under a finger or with the focus stays.
function drawMembers() {
  const may = allowed(picture);
  const state = JSON.stringify([document.documentElement.lang, may, picture.leader, picture.pause, !picture.standby_cluster, picture.members.map(member => [member.name, member.answers])]);
  const rows = byId('members');
  if (state !== shownOrders) {
    shownOrders = state;
    rows.replaceChildren(...picture.members.map(member => make('tr', { 'data-member': member.name }, make('th', { scope: 'row' }, member.name),
      ...COLUMNS.map(what => make('td', { 'data-what': what, 'data-label': say(what) })))));
    const reached = picture.members.filter(member => member.answers);
    byId('orders').replaceChildren(...(may ? [...reached.map(member => make('li', { 'data-member': member.name }, make('b', {}, member.name), ...ordersFor(picture, member))),
      make('li', {}, make('b', {}, picture.scope), ...clusterOrders(picture))] : []));
  }
  picture.members.forEach((member, index) => {
    const [, role, mood, follows, lag, timeline] = rows.children[index].children;
    role.textContent = roleText(member);
    mood.textContent = [stateText(member.state), member.stalled && say('stalled'), member.pending_restart && say('pending')].filter(Boolean).join(', ');
    if (member.situation && !['leads', 'follows', 'paused'].includes(member.situation)) mood.textContent += ` (${situationText(member.situation)})`;
    mood.className = member.answers && !member.stalled ? '' : 'bad';
    follows.textContent = member.follows ?? '';
    lag.textContent = lagText(member);
    timeline.textContent = member.timeline ?? '';
  });
  put('sync', picture.stale ? '' : picture.standby_cluster ? say(picture.standby_cluster.source ? 'standby_of' : 'standby', picture.standby_cluster)
    : picture.sync && picture.sync.members.length > 0 ? say('sync', { needed: picture.sync.needed, members: picture.sync.members.join(', ') }) : say('no_sync'));
}

// An old picture says nothing about the cluster, so none of it stays visible.
function drawNoPicture() {
  put('health', link.state === 'connecting' ? '' : say('health_unknown'));
  for (const id of ['since', 'source', 'sync']) put(id, '');
  for (const id of ['problems', 'members', 'orders']) byId(id).replaceChildren();
  shownOrders = '';
  closeQuestion();
  const { state, refusal } = link;
  const text = state === 'connecting' ? say('connecting')
    : state === 'refused' ? (has(`refused_${refusal.code}`) ? say(`refused_${refusal.code}`, refusal) : say('refused', refusal))
      : picture ? say('lost', { member: picture.member, time: clock(link.heard) }) : say('no_status');
  const others = state === 'connecting' ? [] : picture?.members.filter(member => member.name !== picture.member && /^https?:/.test(member.api_url ?? '')) ?? [];
  const banner = make('p', {}, text, others.length > 0 ? ` ${say('other_members')}` : null,
    ...others.map(member => make('a', { href: new URL('/ui', member.api_url).href }, member.name)));
  byId('lost').className = state;
  if (byId('lost').textContent !== banner.textContent) byId('lost').replaceChildren(...banner.childNodes);
}

function draw() {
  const live = link.state === 'live';
  byId('lost').hidden = live;
  for (const part of document.querySelectorAll('[data-live]')) part.hidden = !live;
  drawAccount(live ? picture : null);
  drawResults(live);
  if (!live) { drawNoPicture(); return; }
  drawHead();
  drawPicture(picture);
  drawMembers();
  drawCurves(picture);
  drawParts(picture);
}

function receive(next) {
  // Another run of the agent counts its leader changes from the start.
  if (link.state !== 'live') filmShown = null;
  picture = next;
  keep(picture);
  followActions(picture);
  if (filmShown !== picture.films) {
    filmShown = picture.films;
    fetchFilm().catch(() => { filmShown = null; });
  }
}

// A hidden page costs the member nothing, unless it follows an action.
function look() {
  if (document.hidden && !followsAction()) stopListening(); else listen(receive, draw);
}

const drawAll = () => { draw(); drawFilm(); byId('language').textContent = say('language'); };
byId('language').onclick = () => { switchLanguage(); drawAll(); };
speak();
prepareDialogs(draw);
drawAll();
document.addEventListener('visibilitychange', look);
look();
setInterval(() => { drawResults(link.state === 'live'); look(); }, 1000);

// Each change of leader as it went, from what the members wrote in etcd meanwhile.
import { clock, has, inChinese, make, say } from './words.js';

const CLOCK_SKEW = 5000, MOST_LINES = 20;
let changes = [];  // {scene, line}, the oldest first; one of the two can be missing

// A line of the history names the timeline that ended: [timeline, lsn, reason, time, new leader]. Timeline numbers can be skipped, and
// a leader that returns may keep its timeline.
function describes(line, next, scene) {
  if (line[0] >= scene.timeline || (next && next[0] < scene.timeline) || (line[4] && line[4] !== scene.to) || scene.cause === 'standby') return false;
  return scene.from !== scene.to || Date.parse(line[3]) > scene.silent_since - CLOCK_SKEW;
}

// Each change once, ordered by timelines and not by the clocks of different servers.
export function merge(scenes, history) {
  const all = scenes.map(scene => ({ scene }));
  history.forEach((line, index) => {
    const fitting = all.filter(({ scene }) => scene && describes(line, history[index + 1], scene));
    const seen = fitting.find(({ scene }) => scene.serves_at) ?? fitting[0];
    if (seen) { seen.line = line; return; }
    if (index < history.length - MOST_LINES) return;
    const later = all.findIndex(({ scene }) => scene?.timeline > line[0]);
    all.splice(later < 0 ? all.length : later, 0, { line });
  });
  return all;
}

const reasonIn = line => (line?.[2] && !line[2].startsWith('no recovery target') ? line[2] : null);  // PostgreSQL's default text

const offset = (at, start) => `+${(Math.max(0, at - start) / 1000).toFixed(2)} s`;

function outageText(scene) {
  if (!scene.serves_at) return say('never');
  return scene.outage_ms == null ? null : say(scene.cause === 'standby' ? 'took_standby' : 'took', { seconds: (scene.outage_ms / 1000).toFixed(1) });
}

function show({ scene, line }, open) {
  const { steps } = scene, standby = scene.cause === 'standby';
  const start = steps[0]?.at ?? scene.silent_since, end = Math.max(start + 1, ...steps.map(step => step.at));
  const track = make('div', { class: 'track', 'aria-hidden': 'true' });
  for (const step of steps) {
    const dot = make('i');
    dot.style.left = `${(100 * (step.at - start)) / (end - start)}%`;
    track.append(dot);
  }
  const list = make('ol', { class: 'steps' }, ...steps.map(step => make('li', {},
    make('time', {}, offset(step.at, start)), make('span', {}, say(standby && step.what === 'serves' ? 'step_serves_reads' : `step_${step.what}`, step)))));
  const reason = reasonIn(line);
  const why = (!inChinese() && reason) || (has(`why_${scene.cause}`) ? say(`why_${scene.cause}`, scene) : scene.cause);
  // A member that was cut off has seen the change late.
  const time = line?.[3] || (steps.find(step => step.what === 'takes_over')?.at ?? start);
  const details = make('details', { 'data-change': `term ${scene.term}` },
    make('summary', {}, clock(time), make('b', {}, `${scene.from} → ${scene.to}`), [why, outageText(scene)].filter(Boolean).join('; ')),
    inChinese() && reason ? make('p', { class: 'soft', lang: 'en' }, reason) : null, track, list,
    scene.serves_at && scene.outage_ms == null ? make('p', { class: 'soft' }, say('outage_unknown')) : null);
  details.open = open;
  return details;
}

function showLine({ line }, open) {
  const details = make('details', { 'data-change': `timeline ${line[0]}` },
    make('summary', {}, line[3] ? clock(line[3]) : '', make('b', {}, `→ ${line[4] || '?'}`), make('span', { lang: 'en' }, reasonIn(line))), make('p', { class: 'soft' }, say('before_film')));
  details.open = open;
  return details;
}

export function drawFilm() {
  const place = document.getElementById('film');
  const opened = new Map([...place.querySelectorAll('details')].map(one => [one.dataset.change, one.open]));
  place.replaceChildren(...changes.toReversed().map((change, index) => (change.scene
    ? show(change, opened.get(`term ${change.scene.term}`) ?? index === 0) : showLine(change, opened.get(`timeline ${change.line[0]}`) ?? false))));
  document.getElementById('no-film').hidden = changes.length > 0;
}

export async function fetchFilm() {
  const answer = await fetch(new URL('film', import.meta.url), { credentials: 'omit' });
  if (!answer.ok) throw new Error(String(answer.status));
  const { films, history } = await answer.json();
  changes = merge(films, history);
  drawFilm();
}

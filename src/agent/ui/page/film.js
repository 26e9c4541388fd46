// Each change of leader as it went, from what the members wrote in etcd meanwhile.
import { clock, has, make, say } from './words.js';

let films = [], history = [];

// PostgreSQL's history names the timeline that ended: [timeline, lsn, reason, time, new leader].
const lineOf = scene => history.find(line => line[0] === scene.timeline - 1 && line[4] === scene.to);

function why(scene) {
  const line = lineOf(scene);
  if (line && line[2] && !line[2].startsWith('no recovery target')) return line[2];
  const key = `why_${scene.cause}`;
  return has(key) ? say(key, scene) : scene.cause;
}

const offset = (at, start) => `${at >= start ? '+' : '−'}${(Math.abs(at - start) / 1000).toFixed(2)} s`;

function show(scene, open) {
  const start = scene.silent_since;
  const standby = scene.cause === 'standby';
  const planned = standby || scene.cause === 'promotion' || scene.steps.length > 0 && scene.steps[0].what === 'drains';
  const steps = planned ? scene.steps : [{ at: start, what: 'silent', who: scene.from, text: '' }, ...scene.steps];
  const end = Math.max(start + 1, ...steps.map(step => step.at));
  const took = scene.serves_at ? say(standby ? 'took_standby' : 'took', { seconds: ((scene.serves_at - start) / 1000).toFixed(1) }) : say('never');
  const track = make('div', { class: 'track', 'aria-hidden': 'true' });
  for (const step of steps) {
    const dot = make('i');
    dot.style.left = `${(100 * (step.at - start)) / (end - start)}%`;
    track.append(dot);
  }
  const list = make('ol', { class: 'steps' }, ...steps.map(step => make('li', {},
    make('time', {}, offset(step.at, start)), make('span', {}, say(standby && step.what === 'serves' ? 'step_serves_reads' : `step_${step.what}`, { who: step.who, text: step.text })))));
  const details = make('details', { 'data-term': scene.term }, make('summary', {}, clock(start), make('b', {}, `${scene.from} → ${scene.to}`), `${why(scene)}; ${took}`), track, list);
  details.open = open;
  return details;
}

function showLine(line) {
  return make('details', {}, make('summary', {}, line[3] ? clock(line[3]) : '', make('b', {}, `→ ${line[4] || '?'}`), line[2]), make('p', { class: 'soft' }, say('before_film')));
}

export function drawFilm() {
  const place = document.getElementById('film');
  const known = new Set([...place.querySelectorAll('details')].map(one => one.dataset.term));
  const opened = new Set([...place.querySelectorAll('details[open]')].map(one => one.dataset.term));
  const newest = [...films].reverse();
  const others = history.filter(line => !films.some(scene => lineOf(scene) === line)).reverse().slice(0, 20);
  place.replaceChildren(...newest.map((scene, index) => show(scene, opened.has(String(scene.term)) || (index === 0 && !known.has(String(scene.term))))), ...others.map(showLine));
  document.getElementById('no-film').hidden = films.length + others.length > 0;
}

export async function fetchFilm() {
  const answer = await fetch(new URL('film', import.meta.url), { credentials: 'omit' });
  if (!answer.ok) throw new Error(String(answer.status));
  ({ films, history } = await answer.json());
  drawFilm();
}

// Carries out an action and follows it to its end. A response only says that the request was accepted; success is what the pictures show.
import { send } from './api.js';
import { make, say, stateText } from './words.js';

// How long an action is followed, in ms. A clone's progress starts this time again.
const LIMITS = { restart: 330000, reinitialize: 300000, switchover: 90000, pause: 60000, resume: 60000 };
const SETTLED = 2;  // this many pictures after a response, one was certainly taken after it
const actions = new Map();  // the latest for each member, and for the cluster under ''

const memberOf = (picture, name) => picture.members.find(member => member.name === name);
const replicates = member => ['streaming', 'in archive recovery'].includes(member.state);
const isNewServer = (action, member) => Boolean(member?.answers && member.started) && member.started !== action.before?.started;
const allPaused = (picture, paused) => !picture.stale && picture.pause === paused
  && picture.members.every(member => !member.situation || (member.situation === 'paused') === paused);

const SUCCEEDED = {
  restart: (picture, member, action) => isNewServer(action, member)
    && (member.name === picture.leader ? picture.serves : replicates(member) || (member.state === 'running' && !picture.serves)),
  reinitialize: (picture, member, action) => (action.answer.ok || action.cloned) && isNewServer(action, member) && replicates(member),
  switchover: (picture, member, action) => picture.leader === action.member && picture.serves,
  pause: picture => allPaused(picture, true),
  resume: picture => allPaused(picture, false),
};

// The member's own report, unless it may describe an attempt from before the action.
function reportedFailure(action, member) {
  if (!member?.failure || !['restart', 'reinitialize'].includes(action.kind)) return null;
  if (!action.before?.failure) return member.failure;
  return (action.kind === 'restart' ? action.pictures >= SETTLED : action.cloned && !member.job) ? member.failure : null;
}

const unanswered = answer => answer.status === 0 || answer.status === 504;

// Agents retry a start or a clone, so a failure is followed further, and can still become a success.
function judge(action, picture) {
  const member = memberOf(picture, action.member), { answer } = action;
  if (answer) action.pictures++;
  if (member?.job && member.job !== action.now?.job) action.until = Date.now() + LIMITS[action.kind];
  action.cloned ||= Boolean(member?.job);
  action.now = member;
  action.failure = reportedFailure(action, member) ?? action.failure;
  if (!answer) return;
  if (SUCCEEDED[action.kind](picture, member, action)) {
    action.end = 'done';
  } else if (action.kind === 'switchover' && picture.serves && ![action.leader, action.member].includes(picture.leader)) {
    Object.assign(action, { end: 'other_leader', leader: picture.leader });
  }
}

// Returns the outcome, and the text in which the agent gave its cause.
function outcomeOf(action) {
  const { answer, end } = action;
  if (end === 'done' || end === 'other_leader') return [end];
  const refusal = answer && !answer.ok && !unanswered(answer) ? answer.text || `HTTP ${answer.status}` : null;
  if (refusal || action.failure) return ['failed', action.failure && refusal ? `${refusal} (${action.failure})` : refusal ?? action.failure];
  if (end) return ['unconfirmed'];
  return [answer && unanswered(answer) ? 'unanswered' : 'running'];
}

// Without a current picture, a member's last state or an earlier success could be taken for the present.
export function drawResults(current) {
  const place = document.getElementById('answer');
  const lines = [...actions.values()].filter(action => current || action.end !== 'done').map(action => {
    if (Date.now() > action.until) action.end ??= 'timeout';
    const [outcome, cause] = outcomeOf(action);
    const values = { ...action, action: say(`action_${action.kind}`, action) };
    const open = current && action.now && ['running', 'unanswered'].includes(outcome);
    const detail = cause ?? (open ? action.now.job : null);
    return make('p', { 'data-member': action.member, 'data-outcome': outcome, class: { done: 'good', running: '', unanswered: 'warn', unconfirmed: 'warn' }[outcome] ?? 'bad' },
      say(outcome === 'done' ? `done_${action.kind}` : `result_${outcome}`, values), open ? ` ${say('result_state', { state: stateText(action.now.state) })}` : null,
      detail ? make('span', { lang: 'en' }, ` ${detail}`) : null);
  });
  // A screen reader says again what is written again.
  if (lines.map(line => line.textContent).join('') !== place.textContent) place.replaceChildren(...lines);
}

export function followActions(picture) {
  for (const action of actions.values()) if (!action.end) judge(action, picture);
}

export const followsAction = () => [...actions.values()].some(action => !action.end);
export const forgetActions = () => actions.clear();

export async function carryOut({ kind, member, request }, picture) {
  const action = { kind, member, leader: picture.leader, before: memberOf(picture, member), pictures: 0, until: Date.now() + LIMITS[kind] };
  actions.set(member, action);
  drawResults(true);
  document.getElementById('answer').scrollIntoView({ block: 'nearest' });
  const answer = action.answer = await send(...request, LIMITS[kind]);
  // Nothing is in progress after a refusal. A restart or a switchover can continue after an error of the server.
  const continues = answer.ok || unanswered(answer) || (answer.status >= 500 && ['restart', 'switchover'].includes(kind));
  if (!continues) action.end = 'refused';
}

// The member's stream of pictures, and whether the last one is still current. EventSource would hide the text of a refusal.
const SILENT = 6000;  // a picture comes every second
const RECONNECT = 2000;
let connection = null;

// `state`: connecting, live, lost, or refused with `refusal`.
export const link = { state: 'connecting', heard: 0, refusal: null };

async function read(response, receive) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ''; ;) {
    const { value, done } = await reader.read();
    if (done) return;
    const lines = (rest + value).split('\n');
    rest = lines.pop();
    for (const line of lines) if (line.startsWith('data: ')) receive(JSON.parse(line.slice(6)));
  }
}

function connect(receive, changed) {
  const own = connection = new AbortController();
  let silence = null;
  const become = (state, refusal = null) => { if (connection === own) { Object.assign(link, { state, refusal }); changed(); } };
  // A slow member gets more time to answer than the page waits before it hides the status.
  const expect = () => {
    clearTimeout(silence);
    silence = setTimeout(() => { become('lost'); silence = setTimeout(() => own.abort(), 2 * SILENT); }, SILENT);
  };
  expect();
  fetch(new URL('events', import.meta.url), { signal: own.signal, cache: 'no-store' }).then(async response => {
    if (!response.ok) {
      const text = response.headers.get('Content-Type')?.startsWith('text/plain') ? await response.text() : `HTTP ${response.status}`;
      become('refused', { code: response.headers.get('Pgdba-Code'), text });
      return;
    }
    await read(response, picture => {
      expect();
      link.heard = Date.now();
      receive(picture);
      become('live');
    });
    become('lost');
  }).catch(error => {
    if (!['TypeError', 'AbortError'].includes(error.name)) reportError(error);
    become('lost');
  }).finally(() => {
    clearTimeout(silence);
    own.abort();
    setTimeout(() => { if (connection === own) connect(receive, changed); }, RECONNECT);
  });
}

export function listen(receive, changed) {
  if (connection) return;
  if (Date.now() > link.heard + SILENT) link.state = 'connecting';
  changed();
  connect(receive, changed);
}

export function stopListening() {
  connection?.abort();
  connection = null;
}

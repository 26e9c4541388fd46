// Requests to the REST API. The password stays in this variable, so that no browser sends it by itself, for whatever page.
const root = new URL('..', import.meta.url);
let authorization = null;

const encode = text => btoa(String.fromCharCode(...new TextEncoder().encode(text)));

// Resolves to {ok, status, json, text}. The status is 0 if there was no response within `timeout`.
export async function send(method, path, body, timeout, login = authorization) {
  const headers = { 'Content-Type': 'application/json', ...(login ? { Authorization: login } : {}) };
  try {
    const response = await fetch(new URL(path, root), { method, credentials: 'omit', headers, body: JSON.stringify(body), signal: AbortSignal.timeout(timeout) });
    const text = await response.text();
    let json = null;
    try { json = JSON.parse(text); } catch { /* Patroni's responses are plain text */ }
    return { ok: response.ok, status: response.status, json, text: String(json?.message ?? text) };
  } catch {
    return { ok: false, status: 0, json: null, text: '' };
  }
}

export async function logIn(user, password) {
  const login = `Basic ${encode(`${user}:${password}`)}`;
  const answer = await send('POST', 'ui/login', {}, 30000, login);
  if (answer.ok) authorization = login;
  return answer;
}

export const logOut = () => { authorization = null; };
export const loggedIn = () => authorization !== null;

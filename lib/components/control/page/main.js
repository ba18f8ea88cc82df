// Fetches the member's view of the cluster, and keeps the page current.

const pollMs = 2000;
const maxEvents = 200;

// `failure` is the error of the latest load. `signIn` is one of `signInTexts` while the sign-in form is shown.
const state = { view: null, serviceView: null, respondedAt: 0, failure: null, signIn: null, events: [], lookup: null, metrics: [],
  expanded: false };

// What the user is asking for. A response is shown only beside the question that it belongs to.
const question = () => ({ key: byId('key').value, ring: byId('service').value, find: byId('find').value.trim() });

// Converts a response from /overview. In a large cluster, that response names only some members, which become `listed`, and
// counts the others in `groups`. `members` has an element for every member, with or without a name.
function makeView(overview, search) {
  const addressOn = (ring, { service, services }) => ring && services[ring] !== '(internal)' ? services[ring] : service;
  const listed = overview.members.map(member => ({ ...member, fullShare: member.full_share, service: addressOn(overview.ring, member) }));
  const groups = overview.others.map(group => ({ ...group, fullShare: group.full_share, name: `${formatCount(group.count)} others` }));
  const members = listed.concat(...groups.map(group => Array(group.count).fill(
    { ...group, name: null, share: group.share / group.count, fullShare: group.fullShare / group.count })));
  return { ...overview, search, listed, groups, members, names: analyzeNames(listed.map(m => m.name)),
    failed: members.filter(isRecentlyFailed), suspects: members.filter(m => m.state === 'suspect') };
}

function describeLookup({ key, ring }, lookup, shownRing) {
  if (state.failure && ring !== shownRing) return 'That ring is unknown while the page is disconnected.';
  if (state.failure) return key && 'The owner is unknown while the page is disconnected.';
  if (ring && !state.view.rings.includes(ring)) return richText`No member offers ${nameElement(ring)}.`;
  if (!key) return 'Enter a key to see its owner and fallback members.';
  if (!lookup) return 'Looking up…';
  const [owner, ...next] = lookup.owners.map(name => nameElement(name));
  return [owner ? richText`${html('b', {}, owner)} owns this key.` : 'No member owns this key.',
    next.length > 0 && richText` Fallback members: ${joinWithAnd(next)}.`,
    lookup.previous && richText` ${nameElement(lookup.previous)} owned it earlier.`];
}

// Fills the menu that selects the ring for the picture, the table of members and the lookup. The chosen ring stays in it
// even if no member offers that service. The options are replaced only when they change, so that an open menu stays open.
function showRingNames(rings, chosen) {
  const menu = byId('service'), names = [...new Set(['', ...rings, chosen])];
  menu.hidden = names.length === 1;
  if (JSON.stringify(names) === JSON.stringify([...menu.options].map(option => option.value))) return;
  menu.replaceChildren(...names.map(name => html('option', { value: name }, name ? `ring of ${name}` : 'cluster ring')));
  menu.value = chosen;
}

// Shows the health report that the server has made; see lib/components/control/health_report.hpp. The page has no rule of its own for
// what is healthy.
function showHealth({ well, warnings = [], headline, summary }) {
  show('headline', styled(well && !warnings.length ? '' : 'alarm', headline));
  show('detail', summary);
  document.title = (well ? '' : '✕ ') + byId('headline').textContent;
}

function describeFailure({ view, respondedAt, failure: { explanation } }) {
  const age = formatDuration((Date.now() - respondedAt) / 1000);
  return { well: false,
    headline: [view ? nameElement(view.self) : 'This member', explanation ? " rejects this page's requests." : ' is not responding.'],
    summary: [explanation && `Reason: ${explanation}. `, view && `The data shown is ${age} old. Open the status page of another member.`] };
}

function showCluster({ view, serviceView, failure, events, metrics, expanded }) {
  const asked = question(), { key, ring, find } = asked;
  const lookup = !failure && state.lookup?.key === key && state.lookup.ring === ring ? state.lookup : null;
  // Until the chosen ring has arrived, the former one stays, under its own title.
  const chosen = [view, serviceView].find(each => each?.ring === ring) ?? serviceView ?? view;
  show('members-title', chosen.ring ? richText`Members that offer ${nameElement(chosen.ring)}` : 'Members');
  showRingNames(view.rings, ring);
  show('answer', describeLookup(asked, lookup, chosen.ring));
  showPicture(chosen, lookup?.owners ?? []);
  showEvents(events, view, !ring);
  showMembers(chosen, find, expanded);
  showServices(metrics, view.self);
}

function render() {
  const { view, failure, signIn } = state;
  document.body.classList.toggle('stale', !!failure);
  byId('sign-in').hidden = !signIn;
  byId('sign-out').hidden = !token || !!signIn;
  byId('submit').disabled = signIn === signInTexts.pending;
  byId('data').hidden = !view || !!signIn;
  show('viewpoint', view && richText`${html('b', {}, nameElement(view.cluster))} as seen by ${nameElement(view.self)}`);
  show('connection', signIn ? 'signed out' : failure ? styled('alarm', 'disconnected') : view && 'live');
  const health = signIn ?? (failure ? describeFailure(state) : view);
  if (health) showHealth(health);
  if (view && !signIn) showCluster(state);
}

// The first request is sent alone, so that the member counts a wrong token only once.
async function load({ key, ring, find }) {
  const overview = await get('overview', { find, wait: !state.view || !!state.failure });
  // A service ring disappears with its last member, which can happen between two requests.
  const findOwner = () => get('owner', { key, ring }).catch(error => error.status === 404 ? null : Promise.reject(error));
  const [{ metrics }, found, serviceOverview] = await Promise.all([get('services'),
    key && (!ring || overview.rings.includes(ring)) && findOwner(), ring && get('overview', { find, ring, wait: false })]);
  const before = state.lookup?.key === key && state.lookup.ring === ring ? state.lookup : {};
  Object.assign(state, { view: makeView(overview, find), serviceView: serviceOverview ? makeView(serviceOverview, find) : null,
    lookup: found ? { ...found, key, ring, previous: found.owner === before.owner ? before.previous : before.owner } : null,
    metrics, respondedAt: Date.now() });
}

let stream = null;

// A browser opens at most six connections to one server, so a hidden tab closes its stream of events.
function listen() {
  if (document.hidden || state.failure || token === null) return stream?.abort();
  if (stream) return;
  stream = new AbortController();
  let received = [];  // Each connection begins with the recent events.
  readEvents(stream.signal, events => {
    state.events = received = [...received, ...events].slice(-maxEvents);
    render();
    refresh();
  }).catch(() => {}).then(() => {
    stream = null;
    if (received.length) refresh();
  });
}

async function update() {
  state.failure = await load(question()).then(() => null, error => error);
  listen();
  if (token === null) return;  // The user has signed out meanwhile.
  if (state.failure?.status === 401)
    return askForToken(signInTexts[!token ? 'missing' : token === tabStorage[tokenItem] ? 'replaced' : 'wrong']);
  if (token && !state.failure) tabStorage[tokenItem] = token;
  state.signIn = null;
  byId('token').value = '';
  render();
}

let loading = false, needsReload = false, isUserWaiting = false, endPause = () => {};

// Only one load runs at a time. If this is called during a load, however often, one more load follows. A pause between
// loads limits the work that a burst of events, as in a large rollout, causes for the member.
async function refresh() {
  needsReload = true;
  if (loading || token === null) return;
  loading = true;
  needsReload = isUserWaiting = false;
  const began = performance.now();
  await update();
  if (!isUserWaiting) await new Promise(resume => setTimeout(endPause = resume, Math.min(pollMs, 100 + 10 * (performance.now() - began))));
  loading = false;
  if (needsReload) refresh();
}

function refreshForUser() {
  refresh();
  isUserWaiting = needsReload;
  endPause();
}

// The URL has the question, so that a reload or a link repeats it.
byId('key').oninput = byId('find').oninput = byId('service').onchange = () => {
  render();
  refreshForUser();
  const query = new URLSearchParams(Object.entries(question()).filter(([, value]) => value));
  history.replaceState(null, '', location.pathname + (String(query) && `?${query}`));
};
const linked = new URLSearchParams(location.search);
for (const id of ['key', 'find']) byId(id).value = linked.get(id) ?? '';
showRingNames([], linked.get('ring') ?? '');

byId('expand').onclick = () => { state.expanded = !state.expanded; render(); };
window.onresize = render;
document.onvisibilitychange = refresh;
setInterval(refresh, pollMs);
refresh();

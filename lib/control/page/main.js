// Fetching the member's view, and keeping it current.

const pollMs = 2000;
const answerTimeoutMs = 5000;
const eventsMax = 200;
const settleSeconds = 3;  // Rings differ while an update travels. Only a difference that lasts is a fault.

const state = { view: null, namedView: null, answeredAt: 0, stale: false, events: [], lookup: null, metrics: [], expanded: false };

// If the page's URL contains a password, fetch() refuses relative URLs. So they are resolved against a URL without one.
const addressOf = path => new URL(path, location.origin + location.pathname);

async function get(path) {
  const response = await fetch(addressOf(path), { signal: AbortSignal.timeout(answerTimeoutMs) });
  if (!response.ok) throw new Error(`${path}: status ${response.status}`);
  return response.json();
}

// Joins the answers of /members and /ring.
function makeView(listing, ring, before) {
  const shares = new Map(Object.entries(ring.shares));
  const earlier = new Map(before?.members.map(m => [m.name, m.differsSince]));
  const members = listing.members.map(member => {
    const [share, fullShare] = shares.get(member.name) ?? [0, 0];
    const differsSince = member.ring === 'other' ? earlier.get(member.name) ?? listing.now : null;
    return { ...member, share, fullShare, differsSince, differs: differsSince !== null && listing.now - differsSince > settleSeconds };
  });
  return { ...listing, members, fingerprint: ring.fingerprint, self: members.find(m => m.name === listing.self),
    present: members.filter(isPresent), failed: members.filter(isMissed),
    suspects: members.filter(m => m.state === 'suspect') };
}

// The view of a named ring has only the members that offer its service, with their shares of that ring.
function makeNamedView(view, service, ring) {
  const shares = new Map(Object.entries(ring.shares));
  const members = view.members.filter(m => shares.has(m.name)).map(member => {
    const [share, fullShare] = shares.get(member.name);
    return { ...member, share, fullShare, service: member.services?.[service] };
  });
  return { ...view, service, members, fingerprint: ring.fingerprint, suspects: members.filter(m => m.state === 'suspect') };
}

function answerOf(lookup) {
  if (!lookup) return 'Type one to see its owner and who is next in line.';
  const [owner, ...next] = lookup.owners.map(named);
  return [owner ? words`${html('b', {}, owner)} has it.` : 'Nobody has it.',
    next.length > 0 && words` Next in line: ${series(next)}.`,
    lookup.previous && words` ${named(lookup.previous.name)} had it until ${timeOfDay(lookup.previous.until)}.`];
}

// Offers the named rings for the picture, the table of members and the lookup. The list is replaced only when it
// changes, so that an open menu stays open.
function showRingNames(members) {
  const menu = byId('service'), chosen = menu.value;
  const names = ['', ...new Set(members.flatMap(m => Object.keys(m.services ?? {})))].sort();
  menu.hidden = names.length === 1;
  if (JSON.stringify(names) === JSON.stringify([...menu.options].map(option => option.value))) return;
  menu.replaceChildren(...names.map(name => new Option(name ? `ring of ${name}` : 'main ring', name, false, name === chosen)));
}

function render() {
  const { view, stale, lookup } = state;
  document.body.classList.toggle('stale', stale);
  if (stale) {
    show('connection', styled('alarm', 'no answer'));
    showVerdict({ alarm: words`${view ? named(view.self.name) : 'This member'} does not answer this page.`,
      detail: view && `What you see is ${duration((Date.now() - state.answeredAt) / 1000)} old. Ask another member.` });
  }
  if (!view) return;
  if (!stale) {
    show('connection', 'live');
    showVerdict(verdictOn(view));
  }
  show('viewpoint', words`${html('b', {}, named(view.cluster))} as ${named(view.self.name)} sees it`);
  const chosen = state.namedView ?? view;
  show('caption', captionOf(chosen));
  show('members-title', chosen.service ? words`Members that offer ${named(chosen.service)}` : 'Members');
  showRingNames(view.present);
  show('answer', answerOf(lookup));
  showRing(chosen.members, lookup?.owners ?? []);
  showEvents(state.events, view);
  showMembers(chosen, state.expanded);
  showServices(state.metrics);
}

async function load() {
  const key = byId('key').value;
  const service = byId('service').value;
  // A named ring disappears with its last member. That must not look as if this member didn't answer.
  const lookUp = () => !service ? get(`owner?${new URLSearchParams({ key })}`)
    : get(`owner?${new URLSearchParams({ key, ring: service })}`).then(found => ({ ...found, ring: service }), () => null);
  const [listing, ring, { metrics }, lookup, namedRing] = await Promise.all(
    [get('members'), get('ring'), get('services'), key ? lookUp() : null,
      service ? get(`ring?${new URLSearchParams({ ring: service })}`).catch(() => null) : null]);
  if (lookup && lookup.key === state.lookup?.key && lookup.ring === state.lookup.ring) {
    const { owner, previous } = state.lookup;
    lookup.previous = owner === lookup.owner ? previous : owner && { name: owner, until: listing.now };
  }
  const view = makeView(listing, ring, state.view), namedView = namedRing && makeNamedView(view, service, namedRing);
  Object.assign(state, { view, namedView, lookup, metrics, answeredAt: Date.now() });
}

let loading = false, outdated = false;

// Only one load runs at a time. If this is called during a load, however often, one more load follows it.
async function refresh() {
  outdated = true;
  if (loading) return;
  loading = true;
  outdated = false;
  state.stale = await load().then(() => false, () => true);
  loading = false;
  render();
  if (outdated) refresh();
}

let stream = null;

// A browser opens at most six connections to one server, so a hidden tab closes its stream of events.
function keepCurrent() {
  if (document.hidden) {
    stream?.close();
  } else if (!stream || stream.readyState === EventSource.CLOSED) {
    stream = new EventSource(addressOf('events'));
    stream.onopen = () => { state.events = []; };  // Each connection begins with the recent events.
    stream.onerror = refresh;
    stream.onmessage = ({ data }) => {
      state.events = [...state.events.slice(1 - eventsMax), JSON.parse(data)];
      refresh();
    };
  }
  refresh();
}

byId('key').value = new URLSearchParams(location.search).get('key') ?? '';
byId('key').oninput = byId('service').onchange = refresh;
byId('expand').onclick = () => { state.expanded = !state.expanded; render(); };
window.onresize = render;
document.onvisibilitychange = keepCurrent;
setInterval(keepCurrent, pollMs);
keepCurrent();

// The form that asks for the token.

const tokenHint = "Enter this member's control token or read token. It is kept until you close this tab.";
const signInTexts = {
  missing: { well: true, headline: 'Sign in', summary: tokenHint },
  pending: { well: true, headline: 'Signing in…', summary: tokenHint },
  wrong: { well: false, headline: 'That token is wrong.', summary: tokenHint },
  replaced: { well: false, headline: 'The token is no longer accepted.', summary: tokenHint },
};

// The page sends no requests until it has another token, since the member logs each wrong one, and slows its sender down.
function askForToken(texts) {
  delete tabStorage[tokenItem];
  token = null;
  state.signIn = texts;
  render();
  byId('token').select();
}

byId('sign-in').onsubmit = event => {
  event.preventDefault();
  token = byId('token').value.trim();
  // No token is longer or has other characters, and it could not be sent.
  if (!/^[!-~]{1,4096}$/.test(token)) return askForToken(signInTexts.wrong);
  state.signIn = signInTexts.pending;
  render();
  refreshForUser();
};

// Loading the page again also removes the cluster's data from it.
byId('sign-out').onclick = () => {
  askForToken(signInTexts.missing);
  location.reload();
};

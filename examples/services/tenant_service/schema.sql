CREATE TABLE tenants (
  name    text PRIMARY KEY,
  token   bigint NOT NULL,  -- The fencing token of the latest holder. No write may lower it.
  version bigint NOT NULL,  -- Counts the changes, so that a holder's late write can't undo its next one.
  items   text NOT NULL     -- One item on each line.
);

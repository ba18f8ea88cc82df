CREATE TABLE tenants (
  name  text PRIMARY KEY,
  token bigint NOT NULL,  -- The fencing token of the latest holder. A write must name it.
  items text NOT NULL     -- One item on each line.
);

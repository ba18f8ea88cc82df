CREATE TABLE tenants (
  name  text PRIMARY KEY,
  epoch bigint NOT NULL,  -- Raised by each acquire. A write must name the current epoch.
  items text NOT NULL     -- One item on each line.
);

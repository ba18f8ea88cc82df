CREATE TABLE carts (
  tenant text PRIMARY KEY,
  token  bigint NOT NULL,  -- The fencing token of the latest holder. A write must name it.
  items  text NOT NULL     -- A product and its quantity on each line.
);

CREATE TABLE prices (
  product text PRIMARY KEY,
  price   integer NOT NULL
);

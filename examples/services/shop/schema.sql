-- The shop's tables. lifering doesn't access them.
CREATE TABLE carts (
  customer text PRIMARY KEY,
  version  bigint NOT NULL  -- Every write to the cart's items checks and increments it.
);

CREATE TABLE cart_items (
  customer text REFERENCES carts,
  product  text,
  quantity bigint NOT NULL,
  PRIMARY KEY (customer, product)
);

CREATE TABLE prices (
  product text PRIMARY KEY,
  price   integer NOT NULL
);

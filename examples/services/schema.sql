-- lifering creates the tables for the carts and the leases itself.
CREATE TABLE prices (
  product text PRIMARY KEY,
  price   integer NOT NULL
);

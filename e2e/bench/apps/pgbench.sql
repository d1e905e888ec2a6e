-- The tables of pgbench, and its TPC-B transaction as a stored function.
CREATE TABLE accounts (aid int PRIMARY KEY, bid int, abalance int, filler char(84));
CREATE TABLE tellers (tid int PRIMARY KEY, tbalance int);
CREATE TABLE branches (bid int PRIMARY KEY, bbalance int);
CREATE TABLE history (tid int, bid int, aid int, delta int, mtime timestamp);

CREATE FUNCTION transfer(a int, t int, b int, d int) RETURNS int LANGUAGE plpgsql AS $$
DECLARE balance int;
BEGIN
  UPDATE accounts SET abalance = abalance + d WHERE aid = a RETURNING abalance INTO STRICT balance;
  UPDATE tellers SET tbalance = tbalance + d WHERE tid = t;
  UPDATE branches SET bbalance = bbalance + d WHERE bid = b;
  INSERT INTO history VALUES (t, b, a, d, now());
  RETURN balance;
END $$;

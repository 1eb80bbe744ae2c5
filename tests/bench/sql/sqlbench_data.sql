-- SPDX-License-Identifier: Apache-2.0
-- Fills the tables of sqlbench_schema.sql in SQLite, by the rules of TPC-H's specification.  The random numbers, most
-- colours and the words of the comments are this file's own.  sqlbench.c provides these functions:
--   scaled(n)                     n times the scale
--   draw(row, salt, low, high)    a number in [low, high] that depends only on the arguments
--   pick(row, salt, count, list)  so many different words of the list, which commas separate
--   excerpt(row, salt, min, max)  min to max bytes of the text in the table `prose`

CREATE TEMP TABLE numbers(n INTEGER PRIMARY KEY);
WITH RECURSIVE up(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM up WHERE n < max(5000, scaled(1500000)))
INSERT INTO numbers SELECT n FROM up;

-- About 1 % of the comments of orders have "special" before "requests".
CREATE TEMP TABLE prose AS SELECT group_concat(
    pick(n, 50, 1, 'special,pending,unusual,express,quick,slow,final,regular,careful,bold,even,silent,plain,late') || ' '
    || pick(n, 51, 1, 'requests,packages,accounts,deposits,ideas,boxes,crates,notes,bills,claims,routes,loads') || ' '
    || pick(n, 52, 1, 'wait,sleep,move,arrive,vanish,grow,shift,return') || ' '
    || pick(n, 53, 1, 'across,among,after,about,along,above') || ' the '
    || pick(n, 54, 1, 'harbours,depots,ledgers,requests,barges,offices,yards'), '. ') AS text
FROM numbers WHERE n <= 5000;

-- 92 colours.
CREATE TEMP TABLE lists AS SELECT 'green,forest,' || group_concat(a.value || b.value) AS colours
FROM json_each('["pale","dark","deep","dull","warm","cold","soft","sea","ash"]') a,
     json_each('["red","blue","rose","gold","grey","plum","lime","navy","tan","teal"]') b;

INSERT INTO region
SELECT key, value, excerpt(key, 1, 31, 115) FROM json_each('["AFRICA","AMERICA","ASIA","EUROPE","MIDDLE EAST"]');

INSERT INTO nation
SELECT key, value, substr('0111403322442400012342331', key + 1, 1), excerpt(key, 2, 31, 114) FROM json_each('[
    "ALGERIA","ARGENTINA","BRAZIL","CANADA","EGYPT","ETHIOPIA","FRANCE","GERMANY","INDIA","INDONESIA","IRAN","IRAQ",
    "JAPAN","JORDAN","KENYA","MOROCCO","MOZAMBIQUE","PERU","CHINA","ROMANIA","SAUDI ARABIA","VIETNAM","RUSSIA",
    "UNITED KINGDOM","UNITED STATES"]');

-- One supplier in 2,000 has a complaint, and one a recommendation.
INSERT INTO supplier
SELECT n, printf('Supplier#%09d', n), excerpt(n, 3, 10, 40), draw(n, 4, 0, 24),
       printf('%d-%d-%d-%d', 10 + draw(n, 4, 0, 24), draw(n, 5, 100, 999), draw(n, 55, 100, 999), draw(n, 56, 1000, 9999)),
       draw(n, 6, -99999, 999999) / 100.0,
       CASE n % 2000 WHEN 17 THEN 'Customer ' || excerpt(n, 7, 5, 80) || ' Complaints'
                     WHEN 1017 THEN 'Customer ' || excerpt(n, 7, 5, 80) || ' Recommends' ELSE excerpt(n, 7, 25, 100) END
FROM numbers WHERE n <= scaled(10000);

INSERT INTO customer
SELECT n, printf('Customer#%09d', n), excerpt(n, 8, 10, 40), draw(n, 9, 0, 24),
       printf('%d-%d-%d-%d', 10 + draw(n, 9, 0, 24), draw(n, 10, 100, 999), draw(n, 57, 100, 999), draw(n, 58, 1000, 9999)),
       draw(n, 11, -99999, 999999) / 100.0, pick(n, 12, 1, 'AUTOMOBILE,BUILDING,FURNITURE,MACHINERY,HOUSEHOLD'),
       excerpt(n, 13, 29, 116)
FROM numbers WHERE n <= scaled(150000);

INSERT INTO part
SELECT n, pick(n, 14, 5, colours), 'Manufacturer#' || draw(n, 15, 1, 5),
       'Brand#' || draw(n, 15, 1, 5) || draw(n, 16, 1, 5),
       pick(n, 17, 1, 'STANDARD,SMALL,MEDIUM,LARGE,ECONOMY,PROMO') || ' '
       || pick(n, 18, 1, 'ANODIZED,BURNISHED,PLATED,POLISHED,BRUSHED') || ' '
       || pick(n, 19, 1, 'TIN,NICKEL,BRASS,STEEL,COPPER'),
       draw(n, 20, 1, 50), pick(n, 21, 1, 'SM,LG,MED,JUMBO,WRAP') || ' ' || pick(n, 22, 1, 'CASE,BOX,BAG,JAR,PKG,PACK,CAN,DRUM'),
       (90000 + n / 10 % 20001 + 100 * (n % 1000)) / 100.0, excerpt(n, 23, 5, 22)
FROM numbers, lists WHERE n <= scaled(200000);

-- A part has four suppliers.  At the smallest scales the formula may name one of them twice.
INSERT OR IGNORE INTO partsupp
SELECT p_partkey, (p_partkey + (n - 1) * (scaled(10000) / 4 + (p_partkey - 1) / scaled(10000))) % scaled(10000) + 1,
       draw(4 * p_partkey + n, 25, 1, 9999), draw(4 * p_partkey + n, 26, 100, 100000) / 100.0,
       excerpt(4 * p_partkey + n, 27, 49, 198)
FROM part CROSS JOIN numbers WHERE n <= 4;

-- Orders use 8 of each 32 keys.  An order has 1 to 7 lines, and 1995-06-17 is the current date.
WITH dated AS MATERIALIZED (
    SELECT n / 8 * 32 + n % 8 AS o, julianday('1992-01-01') + draw(n, 30, 0, 2405) AS ordered
    FROM numbers WHERE n <= scaled(1500000)),
lines AS MATERIALIZED (
    SELECT o, n, 8 * o + n AS x, ordered, draw(8 * o + n, 35, 1, scaled(200000)) AS p,
           ordered + draw(8 * o + n, 36, 1, 121) AS shipped, draw(8 * o + n, 44, 1, 30) AS transit
    FROM dated CROSS JOIN numbers WHERE n <= draw(o, 37, 1, 7))
INSERT INTO lineitem
SELECT o, p, (p + draw(x, 38, 0, 3) * (scaled(10000) / 4 + (p - 1) / scaled(10000))) % scaled(10000) + 1, n,
       draw(x, 39, 1, 50), draw(x, 39, 1, 50) * (90000 + p / 10 % 20001 + 100 * (p % 1000)) / 100.0,
       draw(x, 40, 0, 10) / 100.0, draw(x, 41, 0, 8) / 100.0,
       iif(shipped + transit > julianday('1995-06-17'), 'N', pick(x, 42, 1, 'R,A')),
       iif(shipped > julianday('1995-06-17'), 'O', 'F'),
       date(shipped), date(ordered + draw(x, 43, 30, 90)), date(shipped + transit),
       pick(x, 45, 1, 'DELIVER IN PERSON,COLLECT COD,NONE,TAKE BACK RETURN'),
       pick(x, 46, 1, 'REG AIR,AIR,RAIL,SHIP,TRUCK,MAIL,FOB'), excerpt(x, 47, 10, 43)
FROM lines;

-- The status and the price of an order follow from its lines.  No customer whose key is a multiple of 3 has an order.
INSERT INTO orders
SELECT o, 3 * draw(n, 28, 0, scaled(50000) - 1) + draw(n, 29, 1, 2), status, price,
       date(julianday('1992-01-01') + draw(n, 30, 0, 2405)),
       pick(n, 32, 1, '1-URGENT,2-HIGH,3-MEDIUM,4-NOT SPECIFIED,5-LOW'),
       printf('Clerk#%09d', draw(n, 33, 1, max(1, scaled(1000)))), 0, excerpt(n, 34, 19, 78)
FROM (SELECT l_orderkey AS o, l_orderkey / 32 * 8 + l_orderkey % 8 AS n,
             iif(min(l_linestatus) = max(l_linestatus), min(l_linestatus), 'P') AS status,
             round(sum(l_extendedprice * (1 + l_tax) * (1 - l_discount)), 2) AS price
      FROM lineitem GROUP BY l_orderkey);

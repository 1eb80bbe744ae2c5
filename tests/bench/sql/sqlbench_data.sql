-- SPDX-License-Identifier: Apache-2.0
-- Fills the tables of sqlbench_schema.sql in SQLite.  sqlbench.c provides these functions:
--   scaled(n)                    n times the scale
--   draw(row, salt, low, high)   a number in [low, high] that depends only on the arguments
--   pick(row, salt, count, list) so many of the list's words, which are separated by commas

CREATE TEMP TABLE numbers(n INTEGER PRIMARY KEY);
WITH RECURSIVE up(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM up WHERE n < max(25, scaled(1500000)))
INSERT INTO numbers SELECT n FROM up;

CREATE TEMP TABLE lists AS SELECT
    'quick,slow,final,pending,special,regular,careful,bold,even,silent,express,unusual,ironic,plain,'
    || 'requests,packages,accounts,deposits,ideas,boxes,crates,notes,bills,claims,terms,routes,loads,'
    || 'wait,sleep,move,arrive,vanish,grow,shift,across,among,after,about,along,above' AS words,
    (SELECT 'green,forest,' || group_concat(a.value || b.value)
     FROM json_each('["pale","dark","deep","dull","warm","cold","soft","sea","ash"]') a,
          json_each('["red","blue","rose","gold","grey","plum","lime","navy","tan","teal"]') b) AS colours;

INSERT INTO region
SELECT key, value, pick(key, 1, 9, words) FROM json_each('["AFRICA","AMERICA","ASIA","EUROPE","OCEANIA"]'), lists;

INSERT INTO nation
SELECT key, value, key % 5, pick(key, 2, 10, words) FROM lists, json_each('[
    "KENYA","BRAZIL","JAPAN","FRANCE","FIJI","GHANA","CANADA","INDIA","GERMANY","SAMOA","MALI","PERU","NEPAL",
    "SPAIN","TONGA","CHAD","CHILE","LAOS","NORWAY","NAURU","TOGO","CUBA","CHINA","ITALY","PALAU"]');

INSERT INTO supplier
SELECT n, printf('Supplier %09d', n), pick(n, 3, 3, words), draw(n, 4, 0, 24),
       printf('%d-%d', 10 + draw(n, 4, 0, 24), draw(n, 5, 100000000000, 999999999999)),
       draw(n, 6, -99999, 999999) / 100.0, pick(n, 7, 9, words) || iif(n % 199 = 0, ' Customer has Complaints', '')
FROM numbers, lists WHERE n <= scaled(10000);

INSERT INTO customer
SELECT n, printf('Customer %09d', n), pick(n, 8, 3, words), draw(n, 9, 0, 24),
       printf('%d-%d', 10 + draw(n, 9, 0, 24), draw(n, 10, 100000000000, 999999999999)),
       draw(n, 11, -99999, 999999) / 100.0, pick(n, 12, 1, 'AUTOMOBILE,BUILDING,FURNITURE,MACHINERY,HOUSEHOLD'),
       pick(n, 13, 10, words)
FROM numbers, lists WHERE n <= scaled(150000);

INSERT INTO part
SELECT n, pick(n, 14, 5, colours), 'Manufacturer ' || draw(n, 15, 1, 5),
       'Brand ' || draw(n, 15, 1, 5) || draw(n, 16, 1, 5),
       pick(n, 17, 1, 'STANDARD,SMALL,MEDIUM,LARGE,ECONOMY,PROMO') || ' '
       || pick(n, 18, 1, 'ANODIZED,BURNISHED,PLATED,POLISHED,BRUSHED') || ' '
       || pick(n, 19, 1, 'TIN,NICKEL,BRASS,STEEL,COPPER'),
       draw(n, 20, 1, 50), pick(n, 21, 1, 'SM,LG,MED,JUMBO,WRAP') || ' ' || pick(n, 22, 1, 'CASE,BOX,BAG,JAR,PKG,PACK,CAN,DRUM'),
       900 + n % 1000 + n % 97 / 100.0, pick(n, 23, 2, words)
FROM numbers, lists WHERE n <= scaled(200000);

-- A part has four suppliers.
INSERT INTO partsupp
SELECT p_partkey, (draw(p_partkey, 24, 0, 999999) + n * (scaled(10000) / 4)) % scaled(10000) + 1,
       draw(4 * p_partkey + n, 25, 1, 9999), draw(4 * p_partkey + n, 26, 100, 100000) / 100.0,
       pick(4 * p_partkey + n, 27, 17, words)
FROM part CROSS JOIN numbers, lists WHERE n <= 4;

-- The keys of orders have gaps, and a third of the customers have no order.
INSERT INTO orders
SELECT n / 8 * 32 + n % 8, 3 * draw(n, 28, 0, scaled(50000) - 1) + draw(n, 29, 1, 2),
       CASE WHEN draw(n, 30, 0, 2405) < 1170 THEN 'F' WHEN draw(n, 30, 0, 2405) < 1240 THEN 'P' ELSE 'O' END,
       draw(n, 31, 100000, 45000000) / 100.0, date('1992-01-01', draw(n, 30, 0, 2405) || ' days'),
       pick(n, 32, 1, '1-URGENT,2-HIGH,3-MEDIUM,4-NOT SPECIFIED,5-LOW'), printf('Clerk %09d', draw(n, 33, 1, 1000)), 0,
       pick(n, 34, 7, words)
FROM numbers, lists WHERE n <= scaled(1500000);

WITH lines AS MATERIALIZED (
    SELECT o_orderkey AS o, n, 8 * o_orderkey + n AS x, o_orderdate AS ordered,
           draw(8 * o_orderkey + n, 35, 1, scaled(200000)) AS p,
           date(o_orderdate, draw(8 * o_orderkey + n, 36, 1, 121) || ' days') AS shipped
    FROM orders CROSS JOIN numbers WHERE n <= draw(o_orderkey, 37, 1, 7))
INSERT INTO lineitem
SELECT o, p, (draw(p, 24, 0, 999999) + draw(x, 38, 1, 4) * (scaled(10000) / 4)) % scaled(10000) + 1, n,
       draw(x, 39, 1, 50), round(draw(x, 39, 1, 50) * (900 + p % 1000 + p % 97 / 100.0), 2),
       draw(x, 40, 0, 10) / 100.0, draw(x, 41, 0, 8) / 100.0,
       iif(shipped > '1995-06-01', 'N', pick(x, 42, 1, 'R,A')), iif(shipped > '1995-06-17', 'O', 'F'),
       shipped, date(ordered, draw(x, 43, 30, 90) || ' days'), date(shipped, draw(x, 44, 1, 30) || ' days'),
       pick(x, 45, 1, 'DELIVER IN PERSON,COLLECT COD,NONE,TAKE BACK RETURN'),
       pick(x, 46, 1, 'REG AIR,AIR,RAIL,SHIP,TRUCK,MAIL,FOB'), pick(x, 47, 4, words)
FROM lines, lists;

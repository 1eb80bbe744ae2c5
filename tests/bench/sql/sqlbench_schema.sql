-- SPDX-License-Identifier: Apache-2.0
-- The tables of TPC-H, with the types and primary keys of its specification.  An empty line separates the sections.

CREATE TABLE region(r_regionkey INTEGER NOT NULL PRIMARY KEY, r_name CHAR(25) NOT NULL, r_comment VARCHAR(152));
CREATE TABLE nation(n_nationkey INTEGER NOT NULL PRIMARY KEY, n_name CHAR(25) NOT NULL, n_regionkey INTEGER NOT NULL,
    n_comment VARCHAR(152));
CREATE TABLE supplier(s_suppkey INTEGER NOT NULL PRIMARY KEY, s_name CHAR(25), s_address VARCHAR(40),
    s_nationkey INTEGER NOT NULL, s_phone CHAR(15), s_acctbal DECIMAL(15, 2), s_comment VARCHAR(101));
CREATE TABLE customer(c_custkey INTEGER NOT NULL PRIMARY KEY, c_name VARCHAR(25), c_address VARCHAR(40),
    c_nationkey INTEGER NOT NULL, c_phone CHAR(15), c_acctbal DECIMAL(15, 2), c_mktsegment CHAR(10),
    c_comment VARCHAR(117));
CREATE TABLE part(p_partkey INTEGER NOT NULL PRIMARY KEY, p_name VARCHAR(55), p_mfgr CHAR(25), p_brand CHAR(10),
    p_type VARCHAR(25), p_size INTEGER, p_container CHAR(10), p_retailprice DECIMAL(15, 2), p_comment VARCHAR(23));
CREATE TABLE partsupp(ps_partkey INTEGER NOT NULL, ps_suppkey INTEGER NOT NULL, ps_availqty INTEGER,
    ps_supplycost DECIMAL(15, 2), ps_comment VARCHAR(199), PRIMARY KEY (ps_partkey, ps_suppkey));
CREATE TABLE orders(o_orderkey INTEGER NOT NULL PRIMARY KEY, o_custkey INTEGER NOT NULL, o_orderstatus CHAR(1),
    o_totalprice DECIMAL(15, 2), o_orderdate DATE, o_orderpriority CHAR(15), o_clerk CHAR(15), o_shippriority INTEGER,
    o_comment VARCHAR(79));
CREATE TABLE lineitem(l_orderkey INTEGER NOT NULL, l_partkey INTEGER NOT NULL, l_suppkey INTEGER NOT NULL,
    l_linenumber INTEGER NOT NULL, l_quantity DECIMAL(15, 2), l_extendedprice DECIMAL(15, 2), l_discount DECIMAL(15, 2),
    l_tax DECIMAL(15, 2), l_returnflag CHAR(1), l_linestatus CHAR(1), l_shipdate DATE, l_commitdate DATE,
    l_receiptdate DATE, l_shipinstruct CHAR(25), l_shipmode CHAR(10), l_comment VARCHAR(44),
    PRIMARY KEY (l_orderkey, l_linenumber));

-- Indexes on the foreign keys.
CREATE INDEX nation_by_region ON nation(n_regionkey);
CREATE INDEX supplier_by_nation ON supplier(s_nationkey);
CREATE INDEX customer_by_nation ON customer(c_nationkey);
CREATE INDEX partsupp_by_supplier ON partsupp(ps_suppkey);
CREATE INDEX orders_by_customer ON orders(o_custkey);
CREATE INDEX lineitem_by_part ON lineitem(l_partkey, l_suppkey);
CREATE INDEX lineitem_by_supplier ON lineitem(l_suppkey);

-- Indexes on dates.
CREATE INDEX orders_by_date ON orders(o_orderdate);
CREATE INDEX lineitem_by_shipdate ON lineitem(l_shipdate);

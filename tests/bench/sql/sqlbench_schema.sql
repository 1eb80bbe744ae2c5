-- SPDX-License-Identifier: Apache-2.0
-- The tables of a wholesaler, in the shape of TPC-H.  An empty line separates the sections.

CREATE TABLE region(r_regionkey INTEGER PRIMARY KEY, r_name TEXT NOT NULL, r_comment TEXT);
CREATE TABLE nation(n_nationkey INTEGER PRIMARY KEY, n_name TEXT NOT NULL, n_regionkey INTEGER NOT NULL, n_comment TEXT);
CREATE TABLE supplier(s_suppkey INTEGER PRIMARY KEY, s_name TEXT, s_address TEXT, s_nationkey INTEGER NOT NULL,
    s_phone TEXT, s_acctbal DECIMAL(15, 2), s_comment TEXT);
CREATE TABLE customer(c_custkey INTEGER PRIMARY KEY, c_name TEXT, c_address TEXT, c_nationkey INTEGER NOT NULL,
    c_phone TEXT, c_acctbal DECIMAL(15, 2), c_mktsegment TEXT, c_comment TEXT);
CREATE TABLE part(p_partkey INTEGER PRIMARY KEY, p_name TEXT, p_mfgr TEXT, p_brand TEXT, p_type TEXT, p_size INTEGER,
    p_container TEXT, p_retailprice DECIMAL(15, 2), p_comment TEXT);
CREATE TABLE partsupp(ps_partkey INTEGER NOT NULL, ps_suppkey INTEGER NOT NULL, ps_availqty INTEGER,
    ps_supplycost DECIMAL(15, 2), ps_comment TEXT, PRIMARY KEY (ps_partkey, ps_suppkey));
CREATE TABLE orders(o_orderkey INTEGER PRIMARY KEY, o_custkey INTEGER NOT NULL, o_orderstatus TEXT,
    o_totalprice DECIMAL(15, 2), o_orderdate DATE, o_orderpriority TEXT, o_clerk TEXT, o_shippriority INTEGER,
    o_comment TEXT);
CREATE TABLE lineitem(l_orderkey INTEGER NOT NULL, l_partkey INTEGER NOT NULL, l_suppkey INTEGER NOT NULL,
    l_linenumber INTEGER NOT NULL, l_quantity DECIMAL(15, 2), l_extendedprice DECIMAL(15, 2), l_discount DECIMAL(15, 2),
    l_tax DECIMAL(15, 2), l_returnflag TEXT, l_linestatus TEXT, l_shipdate DATE, l_commitdate DATE, l_receiptdate DATE,
    l_shipinstruct TEXT, l_shipmode TEXT, l_comment TEXT, PRIMARY KEY (l_orderkey, l_linenumber));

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

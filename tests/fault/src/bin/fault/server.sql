-- The campaign's logins, and the catalogue of its sources.
CREATE ROLE relays IN ROLE outbox_relay;
CREATE ROLE relay LOGIN IN ROLE relays;
CREATE ROLE producer LOGIN IN ROLE outbox_producer;
CREATE ROLE batch_job LOGIN IN ROLE producer;
CREATE ROLE operator LOGIN IN ROLE outbox_admin;
CREATE ROLE purge LOGIN IN ROLE outbox_admin;
CREATE ROLE hog LOGIN;

CREATE TABLE public.tenant (name text PRIMARY KEY, database text NOT NULL, schema text NOT NULL);
GRANT SELECT ON public.tenant TO outbox_relay;

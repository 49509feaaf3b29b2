-- What the login $1 needs to get the rights of the role $2.
SELECT quote_ident($1) AS login,
       to_regrole(quote_ident($1)) IS NOT NULL AS login_exists,
       pg_has_role(to_regrole(quote_ident($1))::oid, to_regrole($2)::oid, 'USAGE') IS TRUE AS has_rights,
       to_regrole('rds_iam') IS NOT NULL AS has_iam

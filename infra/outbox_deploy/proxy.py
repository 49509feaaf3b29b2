"""Looks up the RDS Proxy that DatabaseHost names, and checks that it would let the functions in."""

from .common import Json, merge
from .database import Database, check_iam
from .plan import Plan, overrides
from .vpc import Peer

# A proxy for Postgres has no other.
PORT = 5432
ROLES = ("Relay", "Admin")


def look_up(plan: Plan, database: Database) -> Peer | None:
    """Also checks the database's IAM authentication, which a proxy with passwords doesn't need."""
    host = plan["DatabaseHost"]
    if host == database.host:
        check_iam(plan, database)
        return None
    proxy, endpoint = {}, {}
    with plan.checking(f"whether {host} is a proxy, and knows the functions' logins"):
        proxy, endpoint = find(plan, host)
        if not proxy and ".proxy-" in host:
            plan.stop(f"{plan.aws.region} has no RDS Proxy at {host}", f"Correct it, or {bypass(database)}")
            return None
    if proxy or ".proxy-" in host:
        # Aurora never pauses behind a proxy.
        plan.is_behind_proxy, plan.pausing_provider = True, ""
        plan.fill("MigrationDatabaseHost", database.host)
    else:
        check_iam(plan, database)
    if not proxy:
        plan.notes.append(f"Not checked: whether {host} admits the functions, because it isn't the database's own host")
        if ".proxy-" in host and plan["DatabaseAuth"] == "iam" and "prx-" not in plan["DatabaseResourceId"]:
            plan.stop("Signing in to a proxy needs its own id, which starts with prx-", f"Pass {overrides('DatabaseResourceId')}")
        return None

    name = f"the proxy {proxy['DBProxyName']}"
    plan.facts.append(("Proxy", f"{proxy['DBProxyName']}. The migration connects to the database itself"))
    if plan["DatabaseAuth"] == "iam":
        plan.parameters["DatabaseResourceId"] = merge(plan["DatabaseResourceId"], [proxy["DBProxyArn"].rpartition(":")[2]])
    if endpoint.get("TargetRole") == "READ_ONLY":
        plan.stop(f"{host} is read-only, and the relay must write", f"Pass --parameter-overrides DatabaseHost={proxy['Endpoint']}")
    check_target(plan, proxy, database)
    check_logins(plan, proxy, database)
    return Peer(name, endpoint.get("VpcId", ""), endpoint.get("VpcSecurityGroupIds", []), endpoint.get("VpcSubnetIds", []), PORT)


def find(plan: Plan, host: str) -> tuple[Json, Json]:
    """The proxy, and the endpoint with that host. A proxy describes its default endpoint itself."""
    proxies = plan.aws.call("rds", "describe_db_proxies").get("DBProxies", [])
    for proxy in proxies:
        if proxy.get("Endpoint") == host:
            return proxy, proxy
    if ".endpoint.proxy-" in host:
        for endpoint in plan.aws.call("rds", "describe_db_proxy_endpoints").get("DBProxyEndpoints", []):
            if endpoint.get("Endpoint") == host:
                return next((proxy for proxy in proxies if proxy["DBProxyName"] == endpoint["DBProxyName"]), {}), endpoint
    return {}, {}


def bypass(database: Database) -> str:
    return f"connect directly, as the relay needs no proxy: --parameter-overrides DatabaseHost={database.host}"


def check_target(plan: Plan, proxy: Json, database: Database) -> None:
    name = proxy["DBProxyName"]
    with plan.checking(f"whether {name} leads to {database.name}"):
        targets = plan.aws.call("rds", "describe_db_proxy_targets", DBProxyName=name).get("Targets", [])
        if not any(database.name in (target.get("RdsResourceId"), target.get("TrackedClusterId")) for target in targets):
            plan.stop(f"The proxy {name} doesn't lead to {database.name}", f"Make that its target, or {bypass(database)}")
    if database.port != str(PORT) and plan["MigrateInDeploy"] == "true":
        cause = f"The proxy listens on port {PORT} and {database.name} on {database.port}, but the stack has one DatabasePort"
        plan.stop(cause, f"Set MigrateInDeploy=false and DatabasePort={PORT}, or {bypass(database)}")
    elif plan["DatabasePort"] != str(PORT):
        plan.stop(f"The proxy listens on port {PORT}", f"Pass --parameter-overrides DatabasePort={PORT}")


def check_logins(plan: Plan, proxy: Json, database: Database) -> None:
    """A proxy admits only the logins whose secrets it has, unless it signs in to the database with IAM."""
    name, uses_iam = proxy["DBProxyName"], plan["DatabaseAuth"] == "iam"
    users = " and ".join(plan[f"{role}DatabaseUser"] for role in ROLES)
    if uses_iam and proxy.get("DefaultAuthScheme") == "IAM_AUTH":
        check_iam(plan, database)
        plan.notes.append(f"Not checked: whether {proxy.get('RoleArn')}, the proxy's role, has rds-db:connect for {users}")
        return
    usable = [one for one in proxy.get("Auth", []) if one.get("IAMAuth", "DISABLED") != ("DISABLED" if uses_iam else "REQUIRED")]

    def is_known(role: str) -> bool:
        is_named = uses_iam and any(one.get("UserName") == plan[f"{role}DatabaseUser"] for one in usable)
        return is_named or any(one.get("SecretArn") == plan[f"{role}SecretArn"] for one in usable)

    if all(map(is_known, ROLES)):
        return
    # Only a secret's value has its login, and this command doesn't read that.
    if uses_iam and len(usable) >= len(ROLES) and plan.stack.live_parameters.get("DatabaseHost") == plan["DatabaseHost"]:
        plan.notes.append(f"Not checked: whether the proxy's secrets are those of {users}")
        return
    secrets = f"a secret for each to the proxy, with IAM authentication {'required' if uses_iam else 'not allowed'}"
    create = f"create the logins {users} with passwords" if uses_iam else "choose two new logins"
    plan.stop(
        f"The proxy {name} has no known secret for the functions' logins, so it would refuse them",
        f"Either {bypass(database)}\nOr {create}, and add {secrets}.\nThen pass {overrides('RelaySecretArn', 'AdminSecretArn')}",
    )

export type Method = (...args: unknown[]) => unknown;

/**
 * Returns a proxy that passes every call of the object's methods through `onCall`. A call of the object itself has the name "()".
 * The methods get the real object as `this`, so private fields work. `onRead` can supply a property that the object lacks.
 */
export function intercept(
  object: object,
  onCall: (name: string, method: Method, args: unknown[]) => unknown,
  onRead?: (name: string | symbol) => unknown,
): object {
  // A spy stays on the proxy. On a pooled client, it would tie the connection's later users to this proxy.
  const replaced = new Map<string | symbol, unknown>();
  // Reading a method twice gives the same function.
  const methods = new Map<string | symbol, { own: Method; proxy: Method }>();
  const call = (name: string, method: Method, args: unknown[]) => {
    const result = onCall(name, (...given) => Reflect.apply(method, object, given), args);
    return result === object ? proxy : result;
  };
  const proxy: object = new Proxy(object, {
    get(_, name) {
      const supplied = onRead?.(name) ?? replaced.get(name);
      if (supplied !== undefined) return supplied;
      const value = Reflect.get(object, name);
      if (typeof value !== "function" || name === "constructor" || isClass(value)) return value;
      if (methods.get(name)?.own !== value) {
        methods.set(name, { own: value, proxy: new Proxy(value, { apply: (method, _this, args) => call(String(name), method, args) }) });
      }
      return methods.get(name)?.proxy;
    },
    set(_, name, value) {
      if (typeof Reflect.get(object, name) !== "function") return Reflect.set(object, name, value);
      replaced.set(name, value);
      return true;
    },
    deleteProperty: (_, name) => replaced.delete(name) || Reflect.deleteProperty(object, name),
    apply: (_, _this, args) => call("()", object as Method, args),
  });
  return proxy;
}

/** A class is data, such as a repository's entity, and must keep its identity. A compiler may have turned it into a function. */
function isClass(value: Method): boolean {
  return /^[A-Z]/.test(value.name) || Object.getOwnPropertyDescriptor(value, "prototype")?.writable === false;
}

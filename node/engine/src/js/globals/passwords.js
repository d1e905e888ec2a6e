// ctx.hashPassword and ctx.verifyPassword. The node does the computing.

(/** @type {import("./tools").Tools} */ { actions }) => {
  const MAX_LENGTH = 4_096;

  /** @type {(method: string, password: unknown) => string} */
  function checked(method, password) {
    if (typeof password !== "string" || !password.isWellFormed()) throw new TypeError(`ctx.${method}(): the password must be valid text`);
    if (password.length > MAX_LENGTH) throw new RangeError(`ctx.${method}(): the password exceeds ${MAX_LENGTH} characters`);
    return password;
  }

  actions.methods.hashPassword = async (password) => actions.ask({ op: "password", data: checked("hashPassword", password) });

  actions.methods.verifyPassword = async (password, hash) => {
    if (typeof hash !== "string") throw new TypeError("ctx.verifyPassword() takes a password and a hash from ctx.hashPassword()");
    if (hash.length > MAX_LENGTH) throw new RangeError(`ctx.verifyPassword(): the hash exceeds ${MAX_LENGTH} characters`);
    const text = checked("verifyPassword", password);
    // Only better-auth's scrypt hashes lack the prefix, and normalizing is part of their format.
    return actions.ask({ op: "password", data: hash.startsWith("$") ? text : text.normalize("NFKC"), hash });
  };
};

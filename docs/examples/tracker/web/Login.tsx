import { useState } from "react";
import { auth, HOME } from "./session";

type Fields = Record<"name" | "email" | "password", string>;
type Outcome = Promise<{ error: { message?: string } | null }>;

const query = new URLSearchParams(location.search);
const token = query.get("token") ?? undefined;

/** Each form has its fields, its request, and what the user should do next. */
const FORMS = {
  "Sign in": {
    fields: ["email", "password"],
    send: ({ email, password }: Fields): Outcome => auth.signIn.email({ email, password, callbackURL: HOME }),
    next: "",
  },
  "Sign up": {
    fields: ["name", "email", "password"],
    send: (fields: Fields): Outcome => auth.signUp.email({ ...fields, callbackURL: HOME }),
    next: "Open the link in our mail, and then sign in.",
  },
  "Reset password": {
    fields: ["email"],
    send: ({ email }: Fields): Outcome => auth.requestPasswordReset({ email, redirectTo: HOME }),
    next: "If that account exists, it gets a mail with a link.",
  },
  "Set password": {
    fields: ["password"],
    send: ({ password }: Fields): Outcome => auth.resetPassword({ newPassword: password, token }),
    next: "Sign in with your new password.",
  },
};
const LINKS = { "Sign in": "I have an account", "Sign up": "I am new here", "Reset password": "I forgot my password" };

export function Login({ hasProvider }: { hasProvider: boolean }) {
  const [mode, setMode] = useState<keyof typeof FORMS>(token ? "Set password" : "Sign in");
  const [error, setError] = useState(query.has("error") ? "The link is invalid or used, or signing in has failed." : "");
  const [note, setNote] = useState("");
  const { fields, send, next } = FORMS[mode];

  async function run(request: Outcome, next: string) {
    const { error } = await request.catch((error: Error) => ({ error }));
    setError(error ? (error.message ?? "The request failed") : "");
    setNote(error ? "" : next);
    if (!error) setMode("Sign in");
  }

  return (
    <main>
      <form key={mode} action={(data) => run(send(Object.fromEntries(data) as Fields), next)}>
        {fields.includes("name") && <input name="name" aria-label="Name" placeholder="Name" maxLength={80} required />}
        {fields.includes("email") && <input name="email" type="email" aria-label="Email" placeholder="Email" required />}
        {fields.includes("password") && (
          <input
            name="password"
            type="password"
            aria-label="Password"
            placeholder="Password"
            autoComplete={mode === "Sign in" ? "current-password" : "new-password"}
            minLength={8}
            required
          />
        )}
        <button type="submit">{mode}</button>
        {error && <p role="alert">{error}</p>}
        {note && <output>{note}</output>}
      </form>
      <div className="row">
        {hasProvider && (
          <button type="button" onClick={() => run(auth.signIn.social({ provider: "sso", callbackURL: HOME, errorCallbackURL: HOME }), "")}>
            Single sign-on
          </button>
        )}
        {Object.entries(LINKS).map(([other, label]) =>
          other === mode ? null : (
            <button key={other} type="button" onClick={() => setMode(other as keyof typeof LINKS)}>
              {label}
            </button>
          ),
        )}
      </div>
    </main>
  );
}

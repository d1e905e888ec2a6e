import { useState } from "react";
import { Form } from "./Form";
import { auth, dataOf, HOME, parameters } from "./session";
import { useRequest } from "./useRequest";

type Fields = Record<"name" | "email" | "password", string>;

const token = parameters.get("token") ?? undefined;

/** This page with its team or invitation, to which the user returns after signing in or opening a mail. */
function returnUrl(more: Record<string, string> = {}) {
  const kept = [...new URLSearchParams(location.search)].filter(([name]) => name === "team" || name === "invitation");
  return `${HOME}?${new URLSearchParams([...kept, ...Object.entries(more)])}`;
}

/** Each form has its fields, its request, and what the user should do next. No text reveals whether an account exists. */
const FORMS = {
  "Sign in": {
    fields: ["email", "password"],
    send: ({ email, password }: Fields) => dataOf(auth.signIn.email({ email, password, callbackURL: returnUrl() })),
    next: "",
  },
  "Sign up": {
    fields: ["name", "email", "password"],
    send: (fields: Fields) => dataOf(auth.signUp.email({ ...fields, callbackURL: returnUrl({ verified: "1" }) })),
    next: "If this address is new here, it gets a mail with a link to open. If it has an account, sign in or reset your password.",
  },
  "Reset password": {
    fields: ["email"],
    send: ({ email }: Fields) => dataOf(auth.requestPasswordReset({ email, redirectTo: returnUrl() })),
    next: "If that account exists, it gets a mail with a link.",
  },
  "Set password": {
    fields: ["password"],
    send: ({ password }: Fields) => dataOf(auth.resetPassword({ newPassword: password, token })),
    next: "Sign in with your new password.",
  },
};
const LINKS = { "Sign in": "I have an account", "Sign up": "I am new here", "Reset password": "I forgot my password" };

/** Why the user has come to this page, if a link has brought them. */
function greeting() {
  if (parameters.has("error")) return "The link is invalid or used, or signing in has failed.";
  if (parameters.has("verified")) return "Your address is verified. Sign in to continue.";
  if (parameters.has("invitation") && !token) return "You are invited to a team. To join it, sign in or sign up with the address that got the mail.";
  return "";
}

export function Login({ hasProvider, reason }: { hasProvider: boolean; reason?: string }) {
  const [mode, setMode] = useState<keyof typeof FORMS>(token ? "Set password" : "Sign in");
  const [note, setNote] = useState(reason ?? greeting);
  const { run, pending, error } = useRequest();
  const { fields, send, next } = FORMS[mode];

  const submit = (data: FormData) =>
    run(async () => {
      await send(Object.fromEntries(data) as Fields);
      setNote(next);
      setMode("Sign in");
    });
  const signInWithProvider = () => run(() => dataOf(auth.signIn.social({ provider: "sso", callbackURL: returnUrl(), errorCallbackURL: returnUrl() })));

  return (
    <main>
      <Form onSubmit={submit}>
        {note && <output>{note}</output>}
        {fields.includes("name") && <input name="name" aria-label="Name" placeholder="Name" maxLength={80} pattern=".*\S.*" required />}
        {fields.includes("email") && <input name="email" type="email" aria-label="Email" placeholder="Email" required />}
        {fields.includes("password") && (
          <input
            key={mode}
            name="password"
            type="password"
            aria-label="Password"
            placeholder="Password"
            autoComplete={mode === "Sign in" ? "current-password" : "new-password"}
            minLength={8}
            required
          />
        )}
        <button type="submit" disabled={pending}>
          {mode}
        </button>
        {error && <p role="alert">{error}</p>}
      </Form>
      <div className="row">
        {hasProvider && (
          <button type="button" disabled={pending} onClick={signInWithProvider}>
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

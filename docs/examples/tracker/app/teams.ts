import type { Mail } from "@flower/auth";
import type { Context } from "@flower/sdk";
import { APIError } from "better-auth/api";
import { organization } from "better-auth/plugins/organization";

export const MAX_MEMBERS = 100;

async function checkName({ organization: { name } }: { organization: { name?: string } }) {
  if (name === undefined || /^(?=.*\S).{1,63}$/.test(name)) return;
  throw new APIError("BAD_REQUEST", { message: "A team needs a name of at most 63 characters" });
}

const rules = {
  organizationLimit: 10,
  membershipLimit: MAX_MEMBERS,
  organizationHooks: { beforeCreateOrganization: checkName, beforeUpdateOrganization: checkName },
};

/** A team is an organization. Only its members' tokens open its partition, so `allow: "users"` means them. */
export const teams = organization(rules);

/** The same plugin for one request, which can also send an invitation that names the team. */
export const teamsWithMail = (ctx: Context, mail: (mail: Mail) => Promise<void>) =>
  organization({
    ...rules,
    sendInvitationEmail({ id, email, inviter, organization }) {
      const url = new URL(`/v1/p/_/http/web?invitation=${id}`, String(ctx.publicUrl)).href;
      // Anyone can choose a team's name, so the mail quotes it beside the sender's address.
      const text = `${inviter.user.email} has invited you to the team "${organization.name}". Open this link to join it:\n\n${url}\n`;
      return mail({ kind: "invitation", to: email, subject: "You are invited to a team", text, url });
    },
  });

export { api } from "./api";
export { addComment, comments } from "./comments";
export { assign, issues, openIssue, removeIssue, setClosed } from "./issues";
export { createKey, isKey, myKeys, revokeKey, storeKey } from "./keys";
export { addAdmin, join, members, removeMember } from "./members";
export { notify } from "./notify";
export { web } from "./page";
export { markReady, provision, reserve, signUp, teamState } from "./teams";
export { webhook, webhookKey } from "./webhook";

import "./schema";

export { api } from "./api";
export { attached, detach } from "./attachments";
export { auth, authMail, authRead, authTenants, authWrite } from "./auth";
export { addComment, comments, removeComment } from "./comments";
export { assign, editIssue, issue, issues, openIssue, removeIssue, setClosed } from "./issues";
export { createKey, isKey, keys, revokeKey, storeKey } from "./keys";
export { members } from "./members";
export { notify } from "./notify";
export { web } from "./page";
export { summary, thread } from "./summary";
export { webhook, webhookKey } from "./webhook";

import { mutation } from "@flower/sdk";
import { filesize } from "filesize";

// It uses Intl.NumberFormat wherever it finds Intl.
export const run = mutation({ args: {} }, () => ["en-US", "de"].map((locale) => filesize(1_234_567, { locale })));

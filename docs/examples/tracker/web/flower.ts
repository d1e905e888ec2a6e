import type { Result } from "@flower/client";
import { typedHooks } from "@flower/client/react";
import type * as app from "../app";

export type App = typeof app;
export type Member = Result<App, "query", "members">[number];
export const { useClient, useConnection, useQuery, usePaginatedQuery, useMutation } = typedHooks<App>();

import { typedHooks } from "@flower/client/react";
import type * as app from "../app";

export type App = typeof app;
export const { useClient, useConnection, useQuery, usePaginatedQuery } = typedHooks<App>();

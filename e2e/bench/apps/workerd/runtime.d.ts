// The part of workerd's API that the notes use.
declare module "cloudflare:workers" {
  export interface SqlStorage {
    exec(query: string, ...values: (string | number)[]): { one(): Record<string, unknown>; rowsWritten: number };
  }

  export interface DurableObjectState {
    storage: { sql: SqlStorage };
  }

  export class DurableObject {
    constructor(ctx: DurableObjectState, env: unknown);
    protected ctx: DurableObjectState;
  }
}

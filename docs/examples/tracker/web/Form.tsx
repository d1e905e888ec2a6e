import type { ReactNode } from "react";

/** A form that keeps its fields. One with an `action` empties them, also after a failure. */
export function Form({ onSubmit, children }: { onSubmit: (fields: FormData) => void; children: ReactNode }) {
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        onSubmit(new FormData(event.currentTarget));
      }}
    >
      {children}
    </form>
  );
}

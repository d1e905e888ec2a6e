import type { ReactNode } from "react";
import { Form } from "./Form";

export type Fields = { title: string; description: string };

interface Props {
  fields: Fields;
  /** The label of the button that submits it. */
  label: string;
  onChange: (change: Partial<Fields>) => void;
  onSubmit: () => void;
  children: ReactNode;
}

/** The form for a new issue and for an edit. */
export function Editor({ fields: { title, description }, label, onChange, onSubmit, children }: Props) {
  return (
    <Form onSubmit={onSubmit}>
      <input aria-label="Title" placeholder="Title" maxLength={200} value={title} onChange={({ target }) => onChange({ title: target.value })} />
      <textarea
        aria-label="Description"
        placeholder="Description"
        maxLength={20_000}
        value={description}
        onChange={({ target }) => onChange({ description: target.value })}
      />
      <div className="row">
        <button type="submit" disabled={!title.trim()}>
          {label}
        </button>
        {children}
      </div>
    </Form>
  );
}

/** The fields as one text, for the user to copy if they are not saved. */
export const textOf = ({ title, description }: Partial<Fields>) => [title, description].filter(Boolean).join("\n\n");

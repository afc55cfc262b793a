// A temporary Alluvium server, and private databases on it for tests.

/// <reference lib="esnext.disposable" />

/**
 * Starts `alluvium dev --temporary` with further command-line options. Under `alluvium run` or the global setup `alluvium/setup`, the
 * result stands for the server that already runs, which keeps its own options.
 */
export function start(options?: readonly string[]): Promise<Server>;

/**
 * Registers hooks that give each test of a file or suite a private copy of a template. The result always stands for the copy of the
 * running test, to which DATABASE_URL and the PG* variables also lead. Concurrent tests and subtests must call `Server.copy` instead.
 */
export function databasePerTest(hooks: Hooks, template: TemplateOptions): TestDatabase;

/** Returns the path in `ALLUVIUM_BINARY`, or else the path of the program that was installed with this package. */
export function binaryPath(): string;

/** The hook functions of Vitest or Jest, or those of `node:test`. */
export type Hooks =
  | {
      beforeEach(hook: () => Promise<void>, timeoutMs: number): unknown;
      afterAll(hook: () => Promise<void>, timeoutMs: number): unknown;
    }
  | { beforeEach(hook: () => Promise<void>): unknown; after(hook: () => Promise<void>): unknown };

/** The recipe for a template. */
export interface TemplateOptions {
  /** The identity of the template among all workers, for as long as the server runs. */
  name: string;
  /** The function that fills the template. It may return a promise. While it runs, the environment also leads to `url`. */
  migrate(url: string): unknown;
  /** The longest wait for a migration that another worker runs. The default is ten minutes. */
  timeoutMs?: number;
}

/** The unchanging state that a migration has left. */
export interface Template {
  readonly branch: string;
}

/** A temporary server. Until it is closed, DATABASE_URL and the PG* variables of this process lead to it. */
export interface Server extends AsyncDisposable {
  /** The URL of the branch `main`, from which all templates descend, and whose roles authenticate all logins. */
  readonly url: string;
  /** The address of SQL over HTTP and WebSocket, without a path. */
  readonly http: string;
  /**
   * Returns a template. Among all workers, only the first call with a name runs its migration. The other calls wait, and fail if the
   * migration fails or its worker dies.
   */
  template(options: TemplateOptions): Promise<Template>;
  /** Returns a private copy of a template, or by default of the present state of `main`. */
  copy(template?: Template): Promise<Database>;
  /** Does the same as `Database.failover` for `main` and for all copies, including the copies of other workers. */
  failover(): Promise<void>;
  /** Returns the URL of an asynchronous read replica of `main`. */
  replica(): Promise<string>;
  /** Sends all requests of `@neondatabase/serverless` to this server, whichever host their connection strings name. */
  configureNeon(neonConfig: NeonConfig): void;
  /** Restores the environment, drops the copies of this object, and stops the server unless it is shared. */
  close(): Promise<void>;
}

/** A private copy of a template, which hooks create and drop. */
export interface TestDatabase {
  /** The URL for a driver. Both its user name and its parameter `options` select the copy. */
  readonly url: string;
  /** The name of the branch that holds the copy. */
  readonly branch: string;
  /** The server of the copy. */
  readonly server: Server;
  /** Replaces the copy's compute. Its sessions end, open transactions are lost, and commits stay. The URL remains valid. */
  failover(): Promise<void>;
  /** Returns the URL of an asynchronous read replica of the copy. */
  replica(): Promise<string>;
}

/** A private copy of a template, which the caller drops. */
export interface Database extends TestDatabase, AsyncDisposable {
  /** Points DATABASE_URL and the PG* variables of this process at the copy until it is dropped. */
  makeDefault(): void;
  /** Drops the copy in the background, which ends its sessions. A failure is thrown by the next `drop`, or by `Server.close`. */
  drop(): Promise<void>;
}

/** The properties of the object `neonConfig` that `Server.configureNeon` sets. */
export interface NeonConfig {
  fetchEndpoint: unknown;
  wsProxy: unknown;
  useSecureWebSocket: boolean;
}

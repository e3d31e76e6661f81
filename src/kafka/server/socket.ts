/** The interface between a connection and the network, and its implementation on Bun's sockets. */
import type { Socket } from "bun";

export interface ClientSocket {
  readonly remoteAddress: string;
  /** Returns how many bytes were accepted. If that is not all, `onDrain` follows. */
  write(bytes: Uint8Array): number;
  /** Stops reading, so that the client's writes block. Data that was already read may still arrive. */
  pause(): void;
  resume(): void;
  /** Closes after the accepted bytes have been sent. */
  end(): void;
  /** Closes now. */
  terminate(): void;
}

export interface SocketEvents {
  /** The receiver may keep the chunk. */
  onData(chunk: Uint8Array): void;
  onDrain(): void;
  /** May be called more than once. */
  onClose(): void;
}

/** Returns null to refuse the connection. */
export type Accept = (socket: ClientSocket) => SocketEvents | null;

export interface BoundSocket {
  readonly port: number;
  /** Stops accepting. Open connections stay. */
  close(): void;
}

export function bindSocket(hostname: string, port: number, accept: Accept): BoundSocket {
  const listener = Bun.listen<SocketEvents | null | undefined>({
    hostname,
    port,
    exclusive: true,
    socket: {
      open(socket: Socket<SocketEvents | null | undefined>) {
        socket.setNoDelay(true);
        socket.data = accept(socket);
        if (socket.data === null) socket.terminate();
      },
      data: (socket, chunk) => socket.data?.onData(chunk),
      drain: (socket) => socket.data?.onDrain(),
      close: (socket) => socket.data?.onClose(),
      error: (socket) => socket.terminate(),
    },
  });
  return { port: listener.port, close: () => listener.stop() };
}

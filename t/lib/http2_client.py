"""A small HTTP/2 client that leaves every frame to the test, for t/http/721_http2_streams.t.

It obeys flow control and nothing else. Response headers are decoded by libnghttp2.
"""
import ctypes
import select
import socket
import struct

DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
REFUSED_STREAM, CANCEL = 7, 8
FRAME_BYTES, FIRST_WINDOW, MAX_WINDOW = 16384, 65535, 2**31 - 1
TIMEOUT_S = 60

nghttp2 = ctypes.CDLL("libnghttp2.so.14")
nghttp2.nghttp2_hd_inflate_hd2.restype = ctypes.c_ssize_t


class Field(ctypes.Structure):
    _fields_ = [("name", ctypes.c_void_p), ("value", ctypes.c_void_p), ("name_size", ctypes.c_size_t),
                ("value_size", ctypes.c_size_t), ("flags", ctypes.c_uint8)]


def decode_fields(inflater, block):
    fields, field, flags = {}, Field(), ctypes.c_int()
    while not flags.value & 1:
        used = nghttp2.nghttp2_hd_inflate_hd2(inflater, ctypes.byref(field), ctypes.byref(flags), block,
                                              ctypes.c_size_t(len(block)), 1)
        assert used >= 0, "malformed header block"
        if flags.value & 2:
            name = ctypes.string_at(field.name, field.name_size).decode()
            fields[name] = ctypes.string_at(field.value, field.value_size).decode()
        block = block[used:]
    nghttp2.nghttp2_hd_inflate_end_headers(inflater)
    return fields


def encode_string(text):
    size = len(text)
    if size < 127:
        return bytes([size]) + text.encode()
    prefix, size = [127], size - 127
    while size >= 128:
        prefix.append(size & 127 | 128)
        size >>= 7
    return bytes(prefix + [size]) + text.encode()


class Stream:
    def __init__(self, number, body, ends, window):
        self.number, self.window, self.ends = number, window, ends
        self.body, self.sent = memoryview(body), 0
        self.fields, self.header_frames, self.content = {}, 0, bytearray()
        self.is_done, self.reset = False, None

    @property
    def status(self):
        return int(self.fields.get(":status", 0))


class Connection:
    def __init__(self, port, receive_window=MAX_WINDOW):
        self.socket = socket.create_connection(("127.0.0.1", port), TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.inflater = ctypes.c_void_p()
        nghttp2.nghttp2_hd_inflate_new(ctypes.byref(self.inflater))
        self.streams, self.input, self.pongs = {}, bytearray(), 0
        self.window = self.stream_window = FIRST_WINDOW
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self.send(SETTINGS, 0, 0, struct.pack("!HI", 4, receive_window))
        self.send(WINDOW_UPDATE, 0, 0, struct.pack("!I", MAX_WINDOW - FIRST_WINDOW))
        self.ping()

    def send(self, kind, flags, number, payload=b""):
        self.socket.sendall(struct.pack("!IBBI", len(payload), kind, flags, number)[1:] + payload)

    def request(self, method, path, body=b"", fields=(), ends=True):
        """Sends the header; wait() sends the body. ends=False: the request stays unfinished."""
        stream = Stream(2 * len(self.streams) + 1, body, ends, self.stream_window)
        self.streams[stream.number] = stream
        head = [(":method", method), (":scheme", "http"), (":path", path), (":authority", "localhost")]
        block = b"".join(b"\0" + encode_string(name) + encode_string(str(value))
                         for name, value in head + list(fields))
        self.send(HEADERS, END_HEADERS | (END_STREAM if ends and not body else 0), stream.number, block)
        return stream

    def cancel(self, stream):
        stream.is_done = True
        self.send(RST_STREAM, 0, stream.number, struct.pack("!I", CANCEL))

    def open_window(self, stream):
        self.send(WINDOW_UPDATE, 0, stream.number, struct.pack("!I", MAX_WINDOW // 2))

    def ping(self):
        """Returns when the server has processed everything that was sent before."""
        wanted = self.pongs + 1
        self.send(PING, 0, 0, bytes(8))
        self.wait(lambda: self.pongs == wanted)

    def finish(self, *streams):
        self.wait(lambda: all(stream.is_done for stream in streams))
        return streams[0]

    def wait(self, condition):
        while not condition():
            has_sent = self.send_bodies()
            if select.select([self.socket], [], [], 0 if has_sent else TIMEOUT_S)[0]:
                self.receive()
            else:
                assert has_sent, "the server has stalled"

    def send_bodies(self):
        """Sends one frame for each stream that may send."""
        has_sent = False
        for stream in self.streams.values():
            size = min(FRAME_BYTES, self.window, stream.window, len(stream.body) - stream.sent)
            if size > 0 and not stream.is_done:
                stream.sent += size
                stream.window -= size
                self.window -= size
                flags = END_STREAM if stream.ends and stream.sent == len(stream.body) else 0
                self.send(DATA, flags, stream.number, stream.body[stream.sent - size:stream.sent])
                has_sent = True
        return has_sent

    def receive(self):
        data = self.socket.recv(1 << 20)
        assert data, "the server has closed the connection"
        self.input += data
        while len(self.input) >= 9 + (size := int.from_bytes(self.input[:3], "big")):
            self.take_frame(*struct.unpack("!BBI", self.input[3:9]), bytes(self.input[9:9 + size]))
            del self.input[:9 + size]

    def take_frame(self, kind, flags, number, payload):
        assert kind != GOAWAY, f"the server has sent GOAWAY: {payload!r}"
        stream = self.streams.get(number)
        if kind == SETTINGS and not flags & ACK:
            self.stream_window = dict(struct.iter_unpack("!HI", payload)).get(4, FIRST_WINDOW)
            self.send(SETTINGS, ACK, 0)
        elif kind == PING:
            self.pongs += 1
        elif kind == WINDOW_UPDATE:
            (stream or self).window += int.from_bytes(payload, "big")
        elif kind == HEADERS:
            stream.fields.update(decode_fields(self.inflater, payload))
            stream.header_frames += 1
        elif kind == DATA:
            stream.content += payload
        elif kind == RST_STREAM:
            stream.reset = int.from_bytes(payload, "big")
        if kind == RST_STREAM or (kind in (HEADERS, DATA) and flags & END_STREAM):
            stream.is_done = True

# Two clients with one interface, for t/http/750_api.t and t/http/751_api_bank.t. call(ROUTE, **body) takes and
# returns what the JSON API does; the gRPC client converts it from and to the generated messages,
# which must be on PYTHONPATH. The gRPC method of a route comes from openapi.json.
import base64
import http.client
import json

import grpc
import service_pb2

with open("src/door/rest/openapi.json") as file:
    DESCRIPTION = json.load(file)


class Failure(Exception):
    """`code` is Cairn's name for the error, or None if no node sent one."""

    def __init__(self, code, text, is_unknown, status=None):
        super().__init__(f"{code}: {text}")
        self.code, self.text, self.is_unknown, self.status = code, text, is_unknown, status


class Http:
    name = "HTTP"

    def __init__(self, address, token=None, inspect=None):
        self.link = http.client.HTTPConnection(address, timeout=60)
        self.headers = {"Authorization": f"Bearer {token}"} if token else {}
        self.inspect = inspect

    def send(self, method, target, body=None, headers={}):
        try:
            self.link.request(method, target, body, {**self.headers, **headers})
            response = self.link.getresponse()
            content = response.read()
        except (OSError, http.client.HTTPException) as error:
            self.link.close()
            raise Failure(None, str(error), True)
        if self.inspect:
            self.inspect(method, target, body, response, content)
        return response, content

    def post(self, route, body, headers={}):
        response, content = self.send("POST", f"/v1/{route}", body, headers)
        answer = json.loads(content)
        if response.status != 200:
            raise Failure(answer.get("code"), answer.get("detail", answer["title"]),
                          response.getheader("cairn-outcome") == "unknown", response.status)
        return answer

    def call(self, route, **body):
        return self.post(route, json.dumps(body))


def method_of(route):
    path = DESCRIPTION["paths"][f"/v1/{route}"]["post"]["x-grpc-method"]
    service, name = path.removeprefix("/cairn.v1.").split("/")
    return path, service_pb2.DESCRIPTOR.services_by_name[service].methods_by_name[name]


def to_message(descriptor, body):
    fields = {}
    for member, value in body.items():
        field = descriptor.fields_by_name[member.removesuffix("_b64")]

        def convert(item):
            if field.type == field.TYPE_MESSAGE:
                return to_message(field.message_type, item)
            if field.type == field.TYPE_BYTES:
                return base64.b64decode(item) if member.endswith("_b64") else item.encode()
            return int(item) if field.type == field.TYPE_UINT64 else item

        fields[field.name] = [convert(item) for item in value] if isinstance(value, list) else convert(value)
    return getattr(service_pb2, descriptor.name)(**fields)


def from_message(message):
    body = {}
    for field in message.DESCRIPTOR.fields:
        value = getattr(message, field.name)
        if field.label == field.LABEL_REPEATED:
            body[field.name] = [from_message(item) for item in value]
        elif (field.containing_oneof or field.message_type) and not message.HasField(field.name):
            continue
        elif field.message_type:
            body[field.name] = from_message(value)
        elif field.type == field.TYPE_BYTES:
            try:
                body[field.name] = value.decode()
            except UnicodeDecodeError:
                body[field.name + "_b64"] = base64.b64encode(value).decode()
        else:
            body[field.name] = str(value) if field.type == field.TYPE_UINT64 else value
    return body


class Grpc:
    name = "gRPC"

    def __init__(self, address, token=None):
        self.channel = grpc.insecure_channel(address, [
            ("grpc.max_receive_message_length", 16 << 20), ("grpc.use_local_subchannel_pool", 1),
            ("grpc.initial_reconnect_backoff_ms", 100), ("grpc.max_reconnect_backoff_ms", 200)])
        self.metadata = [("authorization", f"Bearer {token}")] if token else []

    def post(self, route, packed, headers={}, timeout=60):
        path, method = method_of(route)
        try:
            answer = self.channel.unary_unary(path)(packed, timeout=timeout, metadata=self.metadata + list(headers.items()))
        except grpc.RpcError as error:
            trailers = dict(error.trailing_metadata() or ())
            code = trailers.get("cairn-error")
            raise Failure(code, error.details(), not code or trailers.get("cairn-outcome") == "unknown", error.code().name)
        return from_message(getattr(service_pb2, method.output_type.name).FromString(answer))

    def call(self, route, **body):
        return self.post(route, to_message(method_of(route)[1].input_type, body).SerializeToString())

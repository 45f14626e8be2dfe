# The client of t/http/732_grpc_conditions.t. It prints "ok NAME" or "not ok NAME: RESULT" for each
# check. Arguments: HOST:PORT, and the directory with the Python code that protoc generated.
import sys
import grpc

address, generated = sys.argv[1:3]
sys.path.insert(0, generated)
import api_pb2 as api
import client_pb2 as client
import service_pb2 as service

channel = grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)])
KEY, FENCE, WRONG = b"k", 50, 999999
PUT, DELETE, GET = "cairn.v1.KV/Put", "cairn.v1.KV/Delete", "cairn.v1.KV/Get"


def call(method, request, metadata=None):
    """Returns the packed response, or the name of the error."""
    try:
        return channel.unary_unary("/" + method)(request.SerializeToString(), timeout=60, metadata=metadata)
    except grpc.RpcError as error:
        return dict(error.trailing_metadata())["cairn-error"]


def reset():
    return client.PutResponse.FromString(call(PUT, client.PutRequest(key=KEY, value=b"old", fence=FENCE))).version


def check(name, method, request, expected, metadata=None):
    """Checks the error, and that the key has changed exactly if there is none."""
    before = call(GET, client.GetRequest(key=KEY), metadata)  # a read accepts any metadata
    result = call(method, request, metadata)
    got = (result if isinstance(result, str) else None, call(GET, client.GetRequest(key=KEY)) != before)
    print(f"ok {method}: {name}" if got == (expected, expected is None) else f"not ok {method}: {name}: {got}")
    reset()


reset()
for method, message in (PUT, client.PutRequest), (DELETE, client.DeleteRequest):
    check("no version", method, message(key=KEY), None)
    for condition in "NONE", "PRESENT", "VERSION":
        check(f"{condition}, right version", method, message(key=KEY, condition=condition, version=reset()), None)
        check(f"{condition}, wrong version", method, message(key=KEY, condition=condition, version=WRONG), "ERR_CONDITION_FAILED")
    check("a version of an absent key", method, message(key=b"absent", version=WRONG), "ERR_CONDITION_FAILED")
    for condition in "FILE_ID", "APPEND", 4, 256:
        check(f"a version with {condition}", method, message(key=KEY, condition=condition, version=WRONG), "ERR_USAGE")
    check("a session's deadline", method, message(key=KEY, session={"not_after_us": 1}), "ERR_USAGE")
check("ABSENT with the present version", PUT, client.PutRequest(key=KEY, condition="ABSENT", version=reset()), "ERR_EXISTS")
call(DELETE, client.DeleteRequest(key=KEY))
check("ABSENT with a leftover version", PUT, client.PutRequest(key=KEY, condition="ABSENT", version=WRONG, fence=FENCE), None)
check("ancestors", PUT, client.PutRequest(key=KEY, ancestors=b"12345678"), "ERR_USAGE")
check("guards_xattrs", DELETE, client.DeleteRequest(key=KEY, guards_xattrs=True), "ERR_USAGE")

for method, request in {
    PUT: client.PutRequest(key=KEY),
    DELETE: client.DeleteRequest(key=KEY),
    "cairn.v1.KV/Append": service.AppendRequest(key=KEY, value=b"x"),
    "cairn.v1.KV/SetAttributes": service.SetAttributesRequest(key=KEY, attributes={"uid": 7}),
    "cairn.v1.Transactions/Commit": service.Transaction(writes=[{"key": KEY, "delete": True}]),
    "cairn.v1.History/Undo": service.UndoRequest(key=KEY, to="1s"),
    "api.Cluster/Set": api.SetRequest(entry={"key": KEY}),
    "api.Node/Set": api.SetRequest(entry={"key": KEY}),
}.items():
    for header in ("if-match", f'"{WRONG}"'), ("if-none-match", "*"), ("cairn-fence", "1"):
        check(f"the metadata {header[0]}", method, request, "ERR_USAGE", [header])
    if hasattr(request, "fence"):
        request.fence = FENCE - 1
        check("an outdated fence", method, request, "ERR_FENCED")
        request.fence = FENCE
        check("the current fence", method, request, None)

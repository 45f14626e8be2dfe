# Sends puts by gRPC while some partitions have no majority. The arguments and the output are as for
# grpc_client.py.
import os
import sys
import time
import grpc

address, folder = sys.argv[1:3]
sys.path.insert(0, folder)
import client_pb2 as client

channel = grpc.insecure_channel(address)
method = channel.unary_unary("/cairn.v1.KV/Put", request_serializer=lambda m: m.SerializeToString(), response_deserializer=client.PutResponse.FromString)
put = lambda key, timeout: method.future(client.PutRequest(key=b"key%d" % key, value=b"value"), timeout=timeout)


def check(name, got):
    print(f"{'' if got else 'not '}ok {name}", flush=True)




def refused(keys, timeout):
    calls = [(key, put(key, timeout)) for key in keys]
    return [key for key, call in calls if call.exception()]


lost = refused(refused(range(100), 3), 1)  # twice, because elections may still be running
served = [key for key in range(100) if key not in lost]
check("some partitions take writes, some don't", lost and served)
began = time.monotonic()
stuck = [put(key, 120) for key in lost]
calls = [put(served[i % len(served)], 60) for i in range(4000)]
done = []
for i, call in enumerate(calls):
    call.add_done_callback(lambda call, i=i: done.append((time.monotonic() - began, served[i % len(served)])))
check("4,000 puts succeed", all(call.result().version for call in calls))
# On a busy machine, `lost` may include a key whose primary was only slow.
check("while others still wait for a majority", not all(call.done() for call in stuck))
done.sort()
took = [done[int(part * 3999)][0] for part in (0, 0.5, 0.99, 1)]
# If a node dropped a put, it would be sent again after a third of its timeout.
if os.environ.get("CAIRN_TIMING"):
    check("and none of them is forgotten until it is sent again", took[3] - took[2] < 15)
print("the puts took, by quantile:", ["%.1f s" % time for time in took], "the last was of key", done[-1][1])
for call in stuck:
    call.cancel()
# Python can hang in its finalization while grpc's thread is still completing those calls.
sys.stdout.flush()
os._exit(0)

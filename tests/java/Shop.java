// A shop that uses the unmodified published Java client: one order with each server that the arguments name.

import com.google.protobuf.Empty;
import io.littlehorse.sdk.common.LHLibUtil;
import io.littlehorse.sdk.common.config.LHConfig;
import io.littlehorse.sdk.common.proto.ACLAction;
import io.littlehorse.sdk.common.proto.ACLResource;
import io.littlehorse.sdk.common.proto.LHStatus;
import io.littlehorse.sdk.common.proto.ListTaskRunsRequest;
import io.littlehorse.sdk.common.proto.LittleHorseGrpc.LittleHorseBlockingStub;
import io.littlehorse.sdk.common.proto.PutExternalEventRequest;
import io.littlehorse.sdk.common.proto.PutPrincipalRequest;
import io.littlehorse.sdk.common.proto.RunWfRequest;
import io.littlehorse.sdk.common.proto.SearchWfRunRequest;
import io.littlehorse.sdk.common.proto.ServerACL;
import io.littlehorse.sdk.common.proto.ServerACLs;
import io.littlehorse.sdk.common.proto.StructDefCompatibilityType;
import io.littlehorse.sdk.common.proto.TaskRun;
import io.littlehorse.sdk.common.proto.VariableId;
import io.littlehorse.sdk.common.proto.VariableMatch;
import io.littlehorse.sdk.common.proto.WfRun;
import io.littlehorse.sdk.common.proto.WfRunId;
import io.littlehorse.sdk.wfsdk.WfRunVariable;
import io.littlehorse.sdk.wfsdk.Workflow;
import io.littlehorse.sdk.wfsdk.WorkflowThread;
import io.littlehorse.sdk.worker.LHStructDef;
import io.littlehorse.sdk.worker.LHTaskMethod;
import io.littlehorse.sdk.worker.LHTaskWorker;
import io.littlehorse.sdk.worker.WorkerContext;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.Collectors;
import java.util.stream.Stream;

public class Shop {

    @LHStructDef("receipt")
    public static class Receipt {
        private String item;
        private long cents;

        public String getItem() {
            return item;
        }

        public void setItem(String item) {
            this.item = item;
        }

        public long getCents() {
            return cents;
        }

        public void setCents(long cents) {
            this.cents = cents;
        }
    }

    /** The bank is unavailable during the first attempt. */
    @LHTaskMethod("charge-card")
    public Receipt charge(String item, long cents, WorkerContext context) {
        if (context.getAttemptNumber() == 0) {
            throw new IllegalStateException("the bank is down");
        }
        Receipt receipt = new Receipt();
        receipt.setItem(item);
        receipt.setCents(cents);
        return receipt;
    }

    @LHTaskMethod("ship")
    public String ship(Receipt receipt, String address) {
        return receipt.getItem() + " for " + receipt.getCents() + " cents to " + address;
    }

    private static void order(WorkflowThread thread) {
        WfRunVariable item = thread.declareStr("item").searchable().required();
        WfRunVariable receipt = thread.declareStruct("receipt", Receipt.class);
        WfRunVariable parcel = thread.declareStr("parcel");
        receipt.assign(thread.execute("charge-card", item, 1250).withRetries(2));
        var address = thread.waitForEvent("address").registeredAs(String.class);
        thread.doIf(receipt.get("cents").isGreaterThan(1000), then -> {
            parcel.assign(then.execute("ship", receipt, address));
        });
    }

    /** Registers all definitions, starts an order, runs its tasks, and finds it by its item; returns a summary. */
    private static String sell(LHConfig config) throws InterruptedException {
        LittleHorseBlockingStub client = config.getBlockingStub();
        List<LHTaskWorker> workers = Stream.of("charge-card", "ship")
                .map(name -> new LHTaskWorker(new Shop(), name, config))
                .collect(Collectors.toList());
        workers.get(0).registerStructDef(Receipt.class, StructDefCompatibilityType.NO_SCHEMA_UPDATES);
        workers.forEach(LHTaskWorker::registerTaskDef);
        Workflow.newWorkflow("order", Shop::order).registerWfSpec(client);
        workers.forEach(LHTaskWorker::start);
        try {
            WfRunId id = client.runWf(RunWfRequest.newBuilder()
                            .setWfSpecName("order")
                            .putVariables("item", LHLibUtil.objToVarVal("lamp"))
                            .build())
                    .getId();
            client.putExternalEvent(PutExternalEventRequest.newBuilder()
                    .setWfRunId(id)
                    .setExternalEventDefId(LHLibUtil.externalEventDefId("address"))
                    .setContent(LHLibUtil.objToVarVal("Ann"))
                    .build());
            WfRun run = client.getWfRun(id);
            while (run.getStatus() == LHStatus.RUNNING) {
                Thread.sleep(10);
                run = client.getWfRun(id);
            }
            var found = client.searchWfRun(SearchWfRunRequest.newBuilder()
                    .setWfSpecName("order")
                    .setStatus(LHStatus.COMPLETED)
                    .addVariableFilters(
                            VariableMatch.newBuilder().setVarName("item").setValue(LHLibUtil.objToVarVal("lamp")))
                    .build());
            var tasks = client.listTaskRuns(
                    ListTaskRunsRequest.newBuilder().setWfRunId(id).build());
            int attempts =
                    tasks.getResultsList().stream().mapToInt(TaskRun::getAttemptsCount).sum();
            var parcel = client.getVariable(VariableId.newBuilder().setWfRunId(id).setName("parcel").build());
            return run.getStatus() + ", found " + found.getResultsCount() + ", " + attempts + " attempts, "
                    + parcel.getValue().getStr();
        } finally {
            workers.forEach(LHTaskWorker::close);
        }
    }

    /** Grants all permissions to one principal and none to `anonymous`: later calls must authenticate as the former. */
    private static void lock(LittleHorseBlockingStub client, String principal) {
        var everything = ServerACL.newBuilder()
                .addResources(ACLResource.ACL_ALL_RESOURCES)
                .addAllowedActions(ACLAction.ALL_ACTIONS);
        client.putPrincipal(PutPrincipalRequest.newBuilder()
                .setId(principal)
                .setGlobalAcls(ServerACLs.newBuilder().addAcls(everything))
                .setOverwrite(true)
                .build());
        client.putPrincipal(PutPrincipalRequest.newBuilder()
                .setId("anonymous")
                .setGlobalAcls(ServerACLs.getDefaultInstance())
                .setOverwrite(true)
                .build());
    }

    /** Arguments: for each server, a properties file of the client and the principal that the client has there. */
    public static void main(String[] arguments) throws Exception {
        for (int at = 0; at < arguments.length; at += 2) {
            LHConfig config = new LHConfig(Path.of(arguments[at]));
            LittleHorseBlockingStub client = config.getBlockingStub();
            if (!arguments[at + 1].equals("anonymous")) {
                lock(client, arguments[at + 1]);
            }
            String principal = client.whoami(Empty.getDefaultInstance()).getId().getId();
            System.out.println(principal + ": " + sell(config));
        }
        // The client has threads that never end.
        System.exit(0);
    }
}

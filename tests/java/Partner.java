// A program of the unmodified published Java client, which passes its ordinary values to Python and gets them back.

import io.littlehorse.sdk.common.LHLibUtil;
import io.littlehorse.sdk.common.config.LHConfig;
import io.littlehorse.sdk.common.proto.LHStatus;
import io.littlehorse.sdk.common.proto.LittleHorseGrpc.LittleHorseBlockingStub;
import io.littlehorse.sdk.common.proto.RunWfRequest;
import io.littlehorse.sdk.common.proto.StructDefCompatibilityType;
import io.littlehorse.sdk.common.proto.VariableId;
import io.littlehorse.sdk.common.proto.VariableValue;
import io.littlehorse.sdk.common.proto.WfRun;
import io.littlehorse.sdk.wfsdk.WfRunVariable;
import io.littlehorse.sdk.wfsdk.Workflow;
import io.littlehorse.sdk.worker.LHStructDef;
import io.littlehorse.sdk.worker.LHTaskMethod;
import io.littlehorse.sdk.worker.LHTaskWorker;
import java.math.BigDecimal;
import java.nio.file.Path;
import java.time.Instant;
import java.util.List;
import java.util.Map;

public class Partner {

    @LHStructDef("parcel")
    public static class Parcel {
        private int netGrams;

        public int getNetGrams() {
            return netGrams;
        }

        public void setNetGrams(int netGrams) {
            this.netGrams = netGrams;
        }
    }

    public static class Rating {
        public int riskScore;
        public String remark;
    }

    public static class Transfer {
        public BigDecimal coins = new BigDecimal("1.123456789012345678");
    }

    @LHTaskMethod("rate")
    public Rating rate(List<String> items, Map<String, Object> stock) {
        Rating rating = new Rating();
        rating.riskScore = items.size() * 10 + ((Number) stock.get("tea")).intValue();
        return rating;
    }

    @LHTaskMethod("pack")
    public Parcel pack(Parcel parcel) {
        parcel.setNetGrams(parcel.getNetGrams() + 10);
        return parcel;
    }

    private static LittleHorseBlockingStub client;

    private static WfRun run(String name, Map<String, Object> inputs) throws Exception {
        RunWfRequest.Builder request = RunWfRequest.newBuilder().setWfSpecName(name);
        inputs.forEach((key, value) -> request.putVariables(key, LHLibUtil.objToVarVal(value)));
        WfRun run = client.runWf(request.build());
        while (run.getStatus() == LHStatus.RUNNING) {
            Thread.sleep(20);
            run = client.getWfRun(run.getId());
        }
        if (run.getStatus() != LHStatus.COMPLETED) {
            throw new IllegalStateException(run.getThreadRuns(0).getErrorMessage());
        }
        return run;
    }

    private static VariableValue result(String name, Map<String, Object> inputs) throws Exception {
        return run(name, inputs).getThreadRuns(0).getOutput();
    }

    @SuppressWarnings("unchecked")
    private static void printList(VariableValue value) {
        System.out.println(String.join(", ", (List<String>) LHLibUtil.varValToObj(value, List.class)));
    }

    /** The argument is a properties file of the client. A line of input says that Python has deployed. */
    public static void main(String[] arguments) throws Exception {
        LHConfig config = new LHConfig(Path.of(arguments[0]));
        client = config.getBlockingStub();
        List<LHTaskWorker> workers = List.of(
                new LHTaskWorker(new Partner(), "rate", config), new LHTaskWorker(new Partner(), "pack", config));
        workers.get(1).registerStructDef(Parcel.class, StructDefCompatibilityType.NO_SCHEMA_UPDATES);
        workers.forEach(LHTaskWorker::registerTaskDef);
        System.out.println("registered");
        System.in.read();
        try {
            workers.forEach(LHTaskWorker::start);
            exchangeValues();
        } catch (Exception error) {
            error.printStackTrace(System.out);
        }
        // The client has threads that never end.
        System.exit(0);
    }

    private static void exchangeValues() throws Exception {
        Workflow.newWorkflow("basket", thread -> {
                    WfRunVariable items = thread.declareJsonArr("items");
                    items.assign(thread.execute("doubled", items));
                })
                .registerWfSpec(client);
        Parcel parcel = new Parcel();
        parcel.setNetGrams(5);
        List<String> items = List.of("tea");
        printList(result(
                "ship",
                Map.of("items", items, "stock", Map.of("tea", 3), "transfer", new Transfer(), "parcel", parcel)));
        VariableValue repacked = result("repack", Map.of("parcel", parcel));
        System.out.println(((Parcel) LHLibUtil.varValToObj(repacked, Parcel.class)).getNetGrams());
        printList(result("copied", Map.of("items", items)));
        WfRun basket = run("basket", Map.of("items", items));
        VariableId id = VariableId.newBuilder().setWfRunId(basket.getId()).setName("items").build();
        printList(client.getVariable(id).getValue());
        Instant due = (Instant) LHLibUtil.varValToObj(result("due", Map.of()), Instant.class);
        System.out.println(due.toString().substring(0, 10));
    }
}

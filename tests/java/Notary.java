// A program of the unmodified published Java client, whose records have a file, an amount and names in camel case.

import io.littlehorse.sdk.common.LHLibUtil;
import io.littlehorse.sdk.common.config.LHConfig;
import io.littlehorse.sdk.common.proto.ExternalEventDefId;
import io.littlehorse.sdk.common.proto.LHStatus;
import io.littlehorse.sdk.common.proto.LittleHorseGrpc.LittleHorseBlockingStub;
import io.littlehorse.sdk.common.proto.PutExternalEventRequest;
import io.littlehorse.sdk.common.proto.RunWfRequest;
import io.littlehorse.sdk.common.proto.WfRun;
import io.littlehorse.sdk.worker.LHTaskMethod;
import io.littlehorse.sdk.worker.LHTaskWorker;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.math.BigDecimal;
import java.nio.file.Path;
import java.util.Base64;
import java.util.HexFormat;

public class Notary {

    public static class Document {
        public String fileName;
        public String fileContent;
        public BigDecimal totalAmount;
    }

    /** Reverses the file, and adds a tiny fee. */
    @LHTaskMethod("stamp")
    public Document stamp(Document document) {
        byte[] file = Base64.getDecoder().decode(document.fileContent);
        byte[] reversed = new byte[file.length];
        for (int index = 0; index < file.length; index++) {
            reversed[index] = file[file.length - 1 - index];
        }
        document.fileName = "stamped-" + document.fileName;
        document.fileContent = Base64.getEncoder().encodeToString(reversed);
        document.totalAmount = document.totalAmount.add(new BigDecimal("0.000000000000000001"));
        return document;
    }

    private static LittleHorseBlockingStub client;

    /** The argument is a properties file of the client. Each line of input is a file in hexadecimal. */
    public static void main(String[] arguments) throws Exception {
        LHConfig config = new LHConfig(Path.of(arguments[0]));
        client = config.getBlockingStub();
        LHTaskWorker worker = new LHTaskWorker(new Notary(), "stamp", config);
        worker.registerTaskDef();
        worker.start();
        System.out.println("registered");
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            try {
                exchange(HexFormat.of().parseHex(line));
            } catch (Exception error) {
                System.out.println(error);
            }
        }
        // The client has threads that never end.
        System.exit(0);
    }

    private static void exchange(byte[] file) throws Exception {
        Document document = new Document();
        document.fileName = "deed";
        document.fileContent = Base64.getEncoder().encodeToString(file);
        document.totalAmount = new BigDecimal("19.90");
        printResult(client.runWf(RunWfRequest.newBuilder()
                .setWfSpecName("notarize")
                .putVariables("document", LHLibUtil.objToVarVal(document))
                .build()));
        WfRun waiting = client.runWf(RunWfRequest.newBuilder().setWfSpecName("await-document").build());
        client.putExternalEvent(PutExternalEventRequest.newBuilder()
                .setWfRunId(waiting.getId())
                .setExternalEventDefId(ExternalEventDefId.newBuilder().setName("document"))
                .setContent(LHLibUtil.objToVarVal(document))
                .build());
        printResult(waiting);
    }

    private static void printResult(WfRun run) throws Exception {
        while (run.getStatus() == LHStatus.RUNNING) {
            Thread.sleep(20);
            run = client.getWfRun(run.getId());
        }
        if (run.getStatus() != LHStatus.COMPLETED) {
            throw new IllegalStateException(run.getThreadRuns(0).getErrorMessage());
        }
        Document result = (Document) LHLibUtil.varValToObj(run.getThreadRuns(0).getOutput(), Document.class);
        String file = HexFormat.of().formatHex(Base64.getDecoder().decode(result.fileContent));
        System.out.println(result.fileName + " " + file + " " + result.totalAmount);
    }
}
